// Encodes messages from their lists of fields. The decoder accepts any bytes without harm.
#pragma once
#include <array>
#include <cmath>
#include <optional>
#include <variant>

#include "protocol/base/bytes.h"
#include "protocol/base/text.h"

// Lists the members of a message in wire order. These are templates, so only a unit that encodes it pays for them.
#define OMX_FIELDS(...)                                         \
    void visit_fields(auto&& visitor) { visitor(__VA_ARGS__); } \
    void visit_fields(auto&& visitor) const { visitor(__VA_ARGS__); }

namespace omx::codec {

constexpr size_t kMaxTextBytes = 1024;
// Measurements are never negative, and this bound keeps their sums and products finite.
constexpr float kMaxMeasure = 1e15F;

// Keeps the number of a message that no supported release sends. It does not decode.
using Retired = std::monostate;

template <class T>
concept HasFields = requires(T& value) { value.visit_fields(nullptr); };

template <class T>
constexpr bool is_vector = false;
template <class T>
constexpr bool is_vector<std::vector<T>> = true;
template <class T>
constexpr bool is_variant = false;
template <class... T>
constexpr bool is_variant<std::variant<T...>> = true;

template <class T>
void put(Writer& out, const T& value) {
    if constexpr (HasFields<T>) {
        value.visit_fields([&](const auto&... field) { (put(out, field), ...); });
    } else if constexpr (is_variant<T>) {
        out.put(static_cast<uint8_t>(value.index()));
        std::visit([&](const auto& chosen) { put(out, chosen); }, value);
    } else if constexpr (is_vector<T>) {
        out.put(static_cast<uint32_t>(value.size()));
        for (const auto& each : value) put(out, each);
    } else if constexpr (std::is_same_v<T, std::string>) {
        out.text(std::string_view(value).substr(0, kMaxTextBytes));
    } else if constexpr (std::is_same_v<T, View>) {
        out.bytes(value);
    } else if constexpr (std::is_same_v<T, float>) {
        out.put(value > 0 ? std::min(value, kMaxMeasure) : 0.0F);
    } else {
        out.put(value);
    }
}

template <class T>
void get(Reader& in, T& value);

template <size_t Index = 0, class Variant>
void get_alternative(Reader& in, Variant& value, size_t index) {
    if constexpr (Index == std::variant_size_v<Variant>)
        in.refuse();
    else if (index == Index)
        get(in, value.template emplace<Index>());
    else
        get_alternative<Index + 1>(in, value, index);
}

template <class T>
void get(Reader& in, T& value) {
    if constexpr (HasFields<T>) {
        value.visit_fields([&](auto&... field) { (get(in, field), ...); });
    } else if constexpr (is_variant<T>) {
        get_alternative(in, value, in.get<uint8_t>());
    } else if constexpr (is_vector<T>) {
        // The vector grows with what is really there, not with the count that the sender claims.
        for (auto left = in.get<uint32_t>(); left > 0 && in.ok(); left--) get(in, value.emplace_back());
    } else if constexpr (std::is_same_v<T, std::string>) {
        value = printable(in.text());
        if (value.size() > kMaxTextBytes) in.refuse();
    } else if constexpr (std::is_same_v<T, View>) {
        value = in.bytes();
    } else if constexpr (std::is_same_v<T, Retired>) {
        in.refuse();
    } else if constexpr (std::is_same_v<T, bool>) {
        value = in.get<uint8_t>() != 0;
    } else {
        value = in.get<T>();
        if constexpr (std::is_same_v<T, float>) {
            if (std::isnan(value) || value < 0 || value > kMaxMeasure) in.refuse();
        }
    }
}

// Appends one of the messages that a body may hold.
template <class Variant>
void append(Bytes& body, const Variant& message) {
    Writer out(body);
    put(out, message);
}

// Passes each message of a body to `take`. False if one is malformed, or if `take` returns false.
template <class Variant>
bool for_each(View body, auto&& take) {
    for (Reader in(body); in.left() > 0;) {
        Variant message;
        get(in, message);
        if (!in.ok() || !std::visit(take, message)) return false;
    }
    return true;
}

}  // namespace omx::codec
