#include "loader/os/proc_fields.h"

#include <algorithm>
#include <charconv>

namespace omx {

std::string_view field_in(std::string_view text, std::string_view name) {
    for (size_t at = text.find(name); at != std::string_view::npos; at = text.find(name, at + 1)) {
        auto rest = text.substr(at + name.size());
        if ((at > 0 && text[at - 1] != '\n') || (!rest.starts_with(':') && !rest.starts_with(' '))) continue;
        rest = rest.substr(0, rest.find('\n'));
        return rest.substr(std::min(rest.size(), rest.find_first_not_of(" \t", 1)));
    }
    return {};
}

std::optional<uint64_t> field_number(std::string_view text, std::string_view name, int base) {
    auto words = field_in(text, name);
    uint64_t number = 0;
    if (std::from_chars(words.data(), words.data() + words.size(), number, base).ec != std::errc()) return std::nullopt;
    return number;
}

}  // namespace omx
