// Keys and signed records as one word of text.
#pragma once
#include <charconv>

#include "protocol/wire/codec.h"

namespace omx {

template <class T>
std::string to_hex(const T& value) {
    constexpr std::string_view kDigits = "0123456789abcdef";
    std::string text;
    for (auto byte : to_bytes(value))
        text += {kDigits[std::to_integer<size_t>(byte) >> 4], kDigits[std::to_integer<size_t>(byte) & 15]};
    return text;
}

template <class T>
std::optional<T> from_hex(std::string_view text) {
    if (text.size() % 2 != 0) return std::nullopt;
    Bytes bytes;
    for (const auto* at = text.begin(); at != text.end(); at += 2) {
        uint8_t byte = 0;
        if (std::from_chars(at, at + 2, byte, 16).ptr != at + 2) return std::nullopt;
        bytes.push_back(std::byte{byte});
    }
    return from_bytes<T>(bytes);
}

}  // namespace omx
