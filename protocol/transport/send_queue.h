// Frames that the socket has not taken yet. Urgent ones leave before bulk ones; within a priority the order is kept,
// and a frame of which a part has left is finished before anything else.
#pragma once
#include "protocol/wire/frames.h"
#include <algorithm>
#include <array>
#include <deque>
#include <sys/uio.h>

namespace omx {

class SendQueue {
public:
    static constexpr size_t kMaxPieces = 64;      // per system call

    size_t bytes() const { return bytes_; }
    bool empty() const { return bytes_ == 0; }

    // A frame in pieces, whose first `sent` bytes have left: then it goes before all others.
    void push(std::span<const iovec> pieces, size_t sent, bool urgent) {
        Bytes frame;
        size_t total = 0;
        for (auto& piece : pieces) total += piece.iov_len;
        frame.reserve(total);
        for (auto& piece : pieces) {
            auto p = static_cast<const std::byte*>(piece.iov_base);
            frame.insert(frame.end(), p, p + piece.iov_len);
        }
        bytes_ += total - sent;
        if (sent > 0) first_.push_front(std::move(frame)), sent_ = sent;
        else (urgent ? urgent_ : bulk_).push_back(std::move(frame));
    }

    // What should leave next, in order; at most kMaxPieces. Their headers say how much has been received by now.
    size_t pieces(std::array<iovec, kMaxPieces>& out, uint16_t seen) {
        size_t count = 0, from = sent_;
        for (auto queue : {&first_, &urgent_, &bulk_})
            for (auto frame = queue->begin(); frame != queue->end() && count < kMaxPieces; ++frame) {
                if (from == 0) std::memcpy(frame->data() + offsetof(FrameHeader, seen), &seen, sizeof seen);
                out[count++] = {frame->data() + from, frame->size() - from};
                from = 0;
            }
        return count;
    }

    // The first `count` bytes of those pieces have left. `left` gets each frame that is through.
    void sent(size_t count, auto&& left) {
        bytes_ -= count;
        while (count > 0) {
            auto& queue = !first_.empty() ? first_ : !urgent_.empty() ? urgent_ : bulk_;
            auto now = std::min(count, queue.front().size() - sent_);
            sent_ += now;
            count -= now;
            Bytes frame = std::move(queue.front());
            queue.pop_front();
            if (sent_ < frame.size()) return first_.push_front(std::move(frame));
            sent_ = 0;
            left(std::move(frame));
        }
    }

    // These have left once and must leave again, ahead of all others; and what had begun to leave begins anew.
    void again(std::deque<Bytes> frames) {
        bytes_ += std::exchange(sent_, 0);
        for (; !frames.empty(); frames.pop_back()) {
            bytes_ += frames.back().size();
            first_.push_front(std::move(frames.back()));
        }
    }
    // All, whole, in the order in which they would leave; then it is empty.
    void clear() { *this = {}; }

private:
    std::deque<Bytes> first_, urgent_, bulk_;
    size_t sent_ = 0;            // bytes of the very first
    size_t bytes_ = 0;
};

}  // namespace omx
