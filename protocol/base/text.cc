#include "protocol/base/text.h"

#include <fmt/format.h>

#include <array>
#include <bit>

namespace omx {
namespace {

struct TextCharacter {
    char32_t code = 0;
    size_t length = 0;  // It is 0 for invalid UTF-8, and for a C0 or C1 control.
};

TextCharacter first_character(std::string_view text) {
    auto first = static_cast<unsigned char>(text.front());
    if (first < 0x80) return {first, first >= 0x20 && first != 0x7f};
    auto length = static_cast<size_t>(std::countl_one(first));
    if (length < 2 || length > 4 || length > text.size()) return {};
    char32_t code = first & (0x7fU >> length);
    for (auto next : text.substr(1, length - 1)) {
        if ((next & 0xc0) != 0x80) return {};
        code = code << 6 | static_cast<char32_t>(next & 0x3f);
    }
    constexpr std::array<char32_t, 3> kLeast{0xa0, 0x800, 0x10000};  // Smaller ones are overlong or C1 controls.
    bool is_surrogate = code >= 0xd800 && code < 0xe000;
    return {code, code >= kLeast[length - 2] && code <= 0x10ffff && !is_surrogate ? length : 0};
}

// Unicode's property Bidi_Control. These can make a terminal show the rest of a line in another order.
bool is_bidi_control(char32_t code) {
    return code == 0x61c || code == 0x200e || code == 0x200f || (code >= 0x202a && code <= 0x202e) ||
           (code >= 0x2066 && code <= 0x2069);
}

}  // namespace

std::string printable(std::string_view text, BidiControls bidi) {
    std::string safe;
    while (!text.empty()) {
        auto [code, length] = first_character(text);
        if (length == 0)
            safe += '?';
        else if (!is_bidi_control(code) || bidi == BidiControls::keep)
            safe += text.substr(0, length);
        else if (bidi == BidiControls::escape)
            safe += fmt::format("\\u{:04x}", static_cast<uint32_t>(code));
        else
            safe.append(length, '?');
        text.remove_prefix(length == 0 ? 1 : length);
    }
    return safe;
}

}  // namespace omx
