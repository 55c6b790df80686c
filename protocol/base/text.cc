#include "protocol/base/text.h"

#include <array>
#include <bit>

namespace omx {
namespace {

// The length of the printable character that `text` begins with, or 0.
size_t character_length(std::string_view text) {
    auto first = static_cast<unsigned char>(text.front());
    if (first < 0x80) return first >= 0x20 && first != 0x7f;
    auto length = static_cast<size_t>(std::countl_one(first));
    if (length < 2 || length > 4 || length > text.size()) return 0;
    char32_t code = first & (0x7fU >> length);
    for (auto next : text.substr(1, length - 1)) {
        if ((next & 0xc0) != 0x80) return 0;
        code = code << 6 | static_cast<char32_t>(next & 0x3f);
    }
    constexpr std::array<char32_t, 3> kLeast{0xa0, 0x800, 0x10000};  // Smaller ones are overlong or C1 controls.
    bool is_surrogate = code >= 0xd800 && code < 0xe000;
    return code >= kLeast[length - 2] && code <= 0x10ffff && !is_surrogate ? length : 0;
}

}  // namespace

std::string printable(std::string_view text) {
    std::string safe;
    while (!text.empty()) {
        auto length = character_length(text);
        safe += length ? text.substr(0, length) : "?";
        text.remove_prefix(length ? length : 1);
    }
    return safe;
}

}  // namespace omx
