// Encodes all messages and stored records, field by field (docs/internals/protocol.md, "The codec"). The decoder
// accepts any bytes without harm, and refuses a record whose `is_sound()` is false.
#pragma once
#include <sys/stat.h>
#include <sys/user.h>

#include <algorithm>
#include <array>
#include <cmath>
#include <csignal>
#include <memory>
#include <optional>
#include <ranges>
#include <variant>

#include "protocol/base/bytes.h"
#include "protocol/base/result.h"
#include "protocol/base/text.h"
#include "protocol/wire/fields.h"

namespace omx::codec {

// The dialect for other machines and releases. Texts end on a terminal or in a log, so they are cut and made printable.
// Controls of direction stay, because a path in a policy may have them.
struct Wire {};
// The dialect for another process of this program, in which every value arrives as it is. A derived one may pass files.
struct Local {};

// Measurements are never negative, and this bound keeps their sums and products finite.
constexpr float kMaxMeasure = 1e15F;
constexpr size_t kMaxTextBytes = 1024;

// A text with another bound than kMaxTextBytes.
template <size_t MaxBytes>
struct Text : std::string {
    using std::string::string;
    using std::string::operator=;
    Text(std::string text) : std::string(std::move(text)) {}  // NOLINT(google-explicit-constructor): it is a string.
};
template <class T>
constexpr size_t kBoundOf = kMaxTextBytes;
template <size_t MaxBytes>
constexpr size_t kBoundOf<Text<MaxBytes>> = MaxBytes;

// Keeps the number of a message that no supported release sends. It does not decode.
using Retired = std::monostate;

template <class T, template <class...> class Template>
constexpr bool kIsA = false;
template <class... Arguments, template <class...> class Template>
constexpr bool kIsA<Template<Arguments...>, Template> = true;
template <class T, class... Others>
concept OneOf = (std::is_same_v<T, Others> || ...);

// Arrays and the kernel's large structs are copied as they are.
template <class T>
concept Record = ListsFields<T> || (std::is_aggregate_v<T> && !std::ranges::range<T> &&
                                    !OneOf<T, struct stat, siginfo_t, user_regs_struct, Retired>);

// Whether a pair or an expected is trivially copyable depends on the compiler, and the encoding must not.
template <class T>
concept Plain = std::is_trivially_copyable_v<T> && !kIsA<T, std::pair> && !kIsA<T, std::expected>;

template <class Dialect>
class Encoder {
public:
    static constexpr bool kDecodes = false;
    explicit Encoder(Writer& out, Dialect* dialect = nullptr) : out_(out), dialect_(dialect) {}
    void operator()(const auto&... values) { (put(values), ...); }

    // A record whose layout depends on its values calls these in its `visit_fields`. The decoder has the same.
    void packed(const auto& items) { out_.bytes(std::as_bytes(std::span(items))); }
    static bool has_more(bool record_has_more) { return record_has_more; }
    static void require(bool /*holds*/) {}
    static void skip_rest() {}

private:
    static constexpr bool kIsLocal = std::is_base_of_v<Local, Dialect>;

    template <class T>
    void put(const T& value) {
        if constexpr (requires { dialect_->add_file(value); }) {
            out_.put(dialect_->add_file(value));
        } else if constexpr (OneOf<T, View, Bytes, std::vector<char>>) {
            packed(value);
        } else if constexpr (std::is_base_of_v<std::string, T>) {
            out_.text(std::string_view(value).substr(0, kIsLocal ? value.size() : kBoundOf<T>));
        } else if constexpr (std::is_same_v<T, float> && !kIsLocal) {
            out_.put(value > 0 ? std::min(value, kMaxMeasure) : 0.0F);
        } else if constexpr (kIsA<T, std::variant>) {
            out_.put(static_cast<uint8_t>(value.index()));
            std::visit(*this, value);
        } else if constexpr (Plain<T> && (kIsLocal || !Record<T>)) {
            out_.put(value);
        } else if constexpr (Record<T>) {
            visit_fields(const_cast<T&>(value), *this);  // NOLINT(*-const-cast): only a decoder writes to the fields.
        } else if constexpr (kIsA<T, std::pair>) {
            (*this)(value.first, value.second);
        } else if constexpr (std::ranges::range<T>) {
            out_.put(static_cast<uint32_t>(value.size()));
            for (const auto& each : value) put(each);
        } else {
            put_if_present(value);
        }
    }

    // For an optional, a smart pointer or a Result.
    template <class T>
    void put_if_present(const T& value) {
        put(static_cast<bool>(value));
        if constexpr (!std::is_same_v<T, Status>)
            if (value) put(*value);
        if constexpr (kIsA<T, std::expected>)
            if (!value) put(value.error());
    }

    Writer& out_;
    Dialect* dialect_;
};

template <class Dialect>
class Decoder {
public:
    static constexpr bool kDecodes = true;
    explicit Decoder(Reader& in, Dialect* dialect = nullptr) : in_(in), dialect_(dialect) {}
    void operator()(auto&... values) { (get(values), ...); }

    // Items as they lie in memory, behind their length in bytes.
    template <class Items>
    void packed(Items& items) {
        auto bytes = in_.bytes();
        items.resize(bytes.size() / sizeof(typename Items::value_type));
        auto room = std::as_writable_bytes(std::span(items));
        require(room.size() == bytes.size());
        std::ranges::copy(bytes.first(room.size()), room.begin());
    }
    [[nodiscard]] bool has_more(bool /*record_has_more*/) const { return in_.left() > 0; }
    void require(bool holds) {
        if (!holds) in_.refuse();
    }
    void skip_rest() { in_.raw(in_.left()); }

private:
    static constexpr bool kIsLocal = std::is_base_of_v<Local, Dialect>;

    template <class T>
    void get(T& value) {
        if constexpr (requires { dialect_->take_file(0, value); }) {
            dialect_->take_file(in_.get<int64_t>(), value);
        } else if constexpr (std::is_same_v<T, View>) {
            value = in_.bytes();
        } else if constexpr (OneOf<T, Bytes, std::vector<char>>) {
            packed(value);
        } else if constexpr (std::is_base_of_v<std::string, T>) {
            value = kIsLocal ? in_.text() : printable(in_.text(), BidiControls::keep);
            require(kIsLocal || value.size() <= kBoundOf<T>);
        } else if constexpr (kIsA<T, std::variant>) {
            get_alternative(value, in_.get<uint8_t>());
        } else if constexpr (Plain<T> && (kIsLocal || !Record<T>)) {
            get_plain(value);
        } else if constexpr (Record<T>) {
            visit_fields(value, *this);
            if constexpr (!kIsLocal && requires { value.is_sound(); }) require(value.is_sound());
        } else if constexpr (kIsA<T, std::pair>) {
            (*this)(value.first, value.second);
        } else if constexpr (std::ranges::range<T>) {
            value.clear();
            // It grows with what is really there, not with the count that the sender claims.
            for (auto left = in_.get<uint32_t>(); left > 0 && in_.ok(); left--) get_element(value);
        } else {
            get_if_present(value);
        }
    }

    template <class T>
    T take() {
        T value{};
        get(value);
        return value;
    }

    template <class T>
    void get_plain(T& value) {
        if constexpr (std::is_same_v<T, bool>) {
            auto byte = in_.get<uint8_t>();
            require(byte <= 1);
            value = byte == 1;
        } else {
            std::ranges::copy(in_.raw(sizeof value), std::as_writable_bytes(std::span(&value, 1)).begin());
            require(!std::is_same_v<T, Retired>);
            if constexpr (std::is_same_v<T, float> && !kIsLocal) require(value >= 0 && value <= kMaxMeasure);
        }
    }

    template <size_t Index = 0, class Variant>
    void get_alternative(Variant& value, size_t index) {
        if constexpr (Index == std::variant_size_v<Variant>)
            in_.refuse();
        else if (index == Index)
            get(value.template emplace<Index>());
        else
            get_alternative<Index + 1>(value, index);
    }

    template <class Container>
    void get_element(Container& into) {
        if constexpr (requires { typename Container::mapped_type; })
            get(into[take<typename Container::key_type>()]);
        else if constexpr (requires { typename Container::key_type; })
            into.insert(take<typename Container::key_type>());
        else
            into.push_back(take<typename Container::value_type>());
    }

    template <class T>
    void get_if_present(T& value) {
        value = T();
        if (!take<bool>()) {
            if constexpr (kIsA<T, std::expected>) value = std::unexpected(take<Error>());
        } else if constexpr (requires { typename T::element_type; }) {
            value = std::make_unique<typename T::element_type>(take<typename T::element_type>());
        } else if constexpr (!std::is_same_v<T, Status>) {
            value.emplace(take<typename T::value_type>());
        }
    }

    Reader& in_;
    Dialect* dialect_;
};

void put(Writer& out, const auto&... values) { Encoder<Wire>{out}(values...); }
void get(Reader& in, auto&... values) { Decoder<Wire>{in}(values...); }

template <class T>
T take(Reader& in) {
    T value{};
    get(in, value);
    return value;
}

// Appends one of the messages that a body may hold.
template <class Variant>
void append(Bytes& body, const Variant& message) {
    Writer out(body);
    put(out, message);
}

// Passes each message of a body to `handle`. False if one is malformed, or if `handle` returns false.
template <class Variant>
bool for_each(View body, auto&& handle) {
    for (Reader in(body); in.left() > 0;) {
        Variant message;
        get(in, message);
        if (!in.ok() || !std::visit(handle, message)) return false;
    }
    return true;
}

}  // namespace omx::codec

namespace omx {

template <class Dialect = codec::Wire>
Bytes to_bytes(const auto& value) {
    Bytes bytes;
    Writer out(bytes);
    codec::Encoder<Dialect>{out}(value);
    return bytes;
}

// It is empty unless the bytes are exactly one sound value. A View in that value points into them.
template <class T, class Dialect = codec::Wire>
std::optional<T> from_bytes(View bytes) {
    Reader in(bytes);
    std::optional<T> value(std::in_place);
    codec::Decoder<Dialect>{in}(*value);
    if (!in.finished()) value.reset();
    return value;
}

}  // namespace omx
