// Frames whose end is received where it belongs, not in the link's buffer: see Link::receive_in_place.
#pragma once
#include "protocol/link.h"
#include "protocol/receive_buffer.h"

namespace omx {

class FramesInPlace {
public:
    FramesInPlace() = default;
    FramesInPlace(FrameType type, size_t head_bytes, Link::Place place) : type_(type), head_(head_bytes), place_(std::move(place)) {}

    // If the frame that has begun in the buffer, and isn't whole, is one of those, it is taken out of there.
    void take_from(ReceiveBuffer& buffer) {
        constexpr size_t kWorthIt = 64 << 10;
        auto header = buffer.peek();
        if (!place_ || !header || buffer.unread() < front_bytes()) return;
        bool may = header->type == static_cast<uint16_t>(type_) && header->length >= head_.size() + kWorthIt;
        tail_ = may ? place_(header->id, header->length - head_.size()) : std::span<std::byte>();
        last_was_ = !tail_.empty();
        if (tail_.empty()) return;
        header_ = *header;
        auto begun = buffer.take_unread().subspan(sizeof header_);
        std::ranges::copy(begun.first(head_.size()), head_.begin());
        got_ = static_cast<size_t>(std::ranges::copy(begun.subspan(head_.size()), tail_.begin()).out - tail_.begin());
    }
    bool has_begun() const { return !tail_.empty(); }
    std::span<std::byte> room() const { return tail_.subspan(got_); }
    void arrived(size_t bytes) { got_ += bytes; }
    // When there is no more room.
    const FrameHeader& header() const { return header_; }
    Frame finish() { return {type_, header_.id, View(head_), std::exchange(tail_, {})}; }

    // Of the buffer's room, what is to be used: such frames come in a row, and what of the next one gets in there is copied.
    std::span<std::byte> part_of(std::span<std::byte> room, const ReceiveBuffer& buffer) const {
        return last_was_ && buffer.unread() < front_bytes() ? room.first(front_bytes() - buffer.unread()) : room;
    }
    // Another frame has come, or the connection is another one.
    void clear() { tail_ = {}, last_was_ = false; }

private:
    size_t front_bytes() const { return sizeof header_ + head_.size(); }
    FrameType type_{};
    Bytes head_;
    Link::Place place_;
    FrameHeader header_{};
    std::span<std::byte> tail_;
    size_t got_ = 0;
    bool last_was_ = false;
};

}  // namespace omx
