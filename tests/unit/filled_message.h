// Gives each field of a message a value of its own, so that a recording shows a field that is added, moved or resized.
#pragma once
#include <string>

#include "protocol/wire/codec.h"

template <class T>
void fill_message(T& value, uint8_t& next) {
    // The recordings have zeroes in the kernel's structs for times.
    if constexpr (omx::codec::Record<T> && !omx::codec::OneOf<T, timeval, timespec, itimerspec>) {
        omx::codec::visit_fields(value, [&](auto&... field) { (fill_message(field, next), ...); });
    } else if constexpr (omx::codec::kIsA<T, std::vector>) {
        fill_message(value.emplace_back(), next);
    } else if constexpr (std::is_same_v<T, std::string>) {
        value = "text" + std::to_string(++next);
    } else if constexpr (requires { value.fill({}); }) {
        value.fill(++next);
    } else if constexpr (std::is_enum_v<T> || std::is_same_v<T, bool>) {
        value = static_cast<T>(1);
    } else if constexpr (std::is_arithmetic_v<T>) {
        value = static_cast<T>(++next);
    }
}

template <class T>
T filled_message() {
    T value{};
    uint8_t next = 0;
    fill_message(value, next);
    return value;
}

// Calls `take` with the index and a filled value of each alternative.
template <class Variant, size_t Index = 0>
void for_each_filled(auto take) {
    if constexpr (Index < std::variant_size_v<Variant>) {
        using Message = std::variant_alternative_t<Index, Variant>;
        if constexpr (!std::is_same_v<Message, omx::codec::Retired>) take(Index, Variant(filled_message<Message>()));
        for_each_filled<Variant, Index + 1>(take);
    }
}
