// Values and open files that one supervisor passes to another of its job. Both run the same program and trust each
// other, so the format has no version, and values are taken out in the order in which they were put in.
#pragma once
#include <memory>
#include <optional>
#include <ranges>
#include <vector>

#include "protocol/base/result.h"
#include "protocol/base/unique_fd.h"
#include "protocol/cluster/codec.h"

namespace omx {

class Parcel {
public:
    // It may stand for a served file (served_file.h).
    using SharedFile = std::shared_ptr<UniqueFd>;

    Parcel() = default;
    explicit Parcel(Bytes values) : bytes_(std::move(values)) {}
    // For a parcel without files.
    [[nodiscard]] const Bytes& values() const { return bytes_; }

    // A UniqueFd must stay open until the parcel is sent.
    void put(const auto&... values) { (put_one(values), ...); }
    void get(auto&... values) { (get_one(values), ...); }
    template <class T>
    T take() {
        T value{};
        get_one(value);
        return value;
    }

    // Over a SEQPACKET socket. Neither waits, so the receiver must know that the parcel has been sent.
    [[nodiscard]] Status send(int socket) const;
    static Result<Parcel> receive(int socket);

private:
    void put_raw(const void*, size_t bytes);
    void get_raw(void*, size_t bytes);
    void put_one(const UniqueFd&);
    void get_one(UniqueFd&);
    void put_one(const SharedFile&);
    void get_one(SharedFile&);
    void put_one(const Bytes&);
    void get_one(Bytes&);

    template <class T>
    void put_one(const T& value) {
        if constexpr (requires { value.second; }) {
            put(value.first, value.second);
        } else if constexpr (std::is_trivially_copyable_v<T>) {
            put_raw(&value, sizeof value);
        } else if constexpr (codec::HasFields<T>) {
            value.visit_fields([this](const auto&... field) { put(field...); });
        } else if constexpr (std::ranges::range<T>) {
            put(value.size());
            for (const auto& each : value) put(each);
        } else {
            put(static_cast<bool>(value));
            if (value) put(*value);
        }
    }

    template <class T>
    void get_one(T& value) {
        if constexpr (requires { value.second; }) {
            get(value.first, value.second);
        } else if constexpr (std::is_trivially_copyable_v<T>) {
            get_raw(&value, sizeof value);
        } else if constexpr (codec::HasFields<T>) {
            value.visit_fields([this](auto&... field) { get(field...); });
        } else if constexpr (std::ranges::range<T>) {
            value.clear();
            for (auto left = take<size_t>(); left > 0; left--) get_element(value);
        } else if (!take<bool>()) {
            value.reset();
        } else if constexpr (requires { typename T::element_type; }) {
            value = std::make_unique<typename T::element_type>(take<typename T::element_type>());
        } else {
            get(value.emplace());
        }
    }

    template <class Container>
    void get_element(Container& into) {
        if constexpr (requires { typename Container::mapped_type; })
            get(into[take<typename Container::key_type>()]);
        else
            into.insert(into.end(), take<typename Container::value_type>());
    }

    Bytes bytes_;
    size_t read_ = 0;
    std::vector<int> outgoing_;
    std::vector<SharedFile> held_, served_;
    std::vector<UniqueFd> incoming_;
};

}  // namespace omx
