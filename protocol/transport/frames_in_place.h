// Frames whose end is received where it belongs, not in the link's buffer: see Link::receive_in_place.
#pragma once
#include "protocol/transport/link.h"
#include "protocol/transport/receive_buffer.h"
#include <map>

namespace omx {

class FramesInPlace {
public:
    void add(FrameType type, size_t head_bytes, Link::Place place) { kinds_[type] = {head_bytes, std::move(place)}; }

    // If the frame that has begun in the buffer, and isn't whole, is one of those, it is taken out of there.
    void take_from(ReceiveBuffer& buffer) {
        constexpr size_t kWorthIt = 64 << 10;
        auto header = buffer.peek();
        auto kind = header ? kinds_.find(static_cast<FrameType>(header->type)) : kinds_.end();
        if (kind == kinds_.end()) return;
        auto& [head_bytes, place] = kind->second;
        if (buffer.unread() < sizeof *header + head_bytes) return;
        auto head = buffer.begun().subspan(sizeof *header, head_bytes);
        size_t bytes = header->length - head_bytes;            // the frame isn't whole: it is longer than that
        tail_ = bytes >= kWorthIt ? place(header->id, head, bytes) : std::span<std::byte>();
        in_a_row_ = !tail_.empty();
        if (!in_a_row_) return;
        header_ = *header, head_.assign(head.begin(), head.end());
        auto begun = buffer.take_unread().subspan(front_bytes());
        std::ranges::copy(begun, tail_.begin());
        left_ = bytes - begun.size();
    }
    bool has_begun() const { return left_ > 0; }
    // More of it, as Channel::receive.
    ssize_t receive(Channel& channel) {
        auto got = channel.receive(tail_.last(left_).data(), left_);
        if (got > 0) left_ -= static_cast<size_t>(got);
        return got;
    }
    // When all of it has come.
    const FrameHeader& header() const { return header_; }
    Frame frame() const { return {static_cast<FrameType>(header_.type), header_.id, View(head_), tail_}; }

    // Of the buffer's room, what is to be used: such frames come in a row, and what of the next one gets in there is copied.
    std::span<std::byte> part_of(std::span<std::byte> room, const ReceiveBuffer& buffer) const {
        return in_a_row_ && buffer.unread() < front_bytes() ? room.first(front_bytes() - buffer.unread()) : room;
    }
    // Another frame has come, or the connection is another one.
    void clear() { left_ = 0, in_a_row_ = false; }

private:
    struct Kind { size_t head_bytes; Link::Place place; };
    size_t front_bytes() const { return sizeof header_ + head_.size(); }

    std::map<FrameType, Kind> kinds_;
    FrameHeader header_{};
    Bytes head_;
    std::span<std::byte> tail_;
    size_t left_ = 0;
    bool in_a_row_ = false;
};

}  // namespace omx
