// Frames that have left and that the other end hasn't said to have received. Should the connection break, they leave once
// more over the next one.
//
// Most frames are small and over in microseconds: they lie one behind the other in memory that is used again and again.
#pragma once
#include "protocol/wire/frames.h"
#include <deque>
#include <sys/uio.h>

namespace omx {

class UnseenFrames {
public:
    // A frame, copied.
    void add(std::span<const iovec> pieces);
    // Taken over.
    void add(Bytes frame);
    // One whose body is taken, without a copy; a buffer that isn't needed any more is left in its place.
    void take_over(const FrameHeader&, Bytes& body);

    // The other end has received so many frames, modulo 2^16. False: so many it can't have.
    bool seen(uint16_t frames);
    // … so many exactly.
    bool seen_exactly(uint64_t frames);
    size_t bytes() const { return bytes_; }
    // All, one by one and whole; then there is none.
    std::deque<Bytes> take();

private:
    static constexpr size_t kBlockBytes = 64u << 10;
    static constexpr size_t kSpareBytes = 4u << 20;
    static constexpr size_t kSpareWhileSending = 16u << 20;       // more than sockets hold
    // Whole frames, the first of them at `begin`. The end of the last one may lie elsewhere.
    struct Block {
        Bytes bytes;
        size_t begin = 0;
        Bytes body{};
        size_t end_of_first() const;
        bool is_full(size_t more) const { return !body.empty() || bytes.capacity() - bytes.size() < more; }
    };
    void drop_first();
    Bytes memory_for(size_t bytes);
    void keep(Bytes memory);

    std::deque<Block> blocks_;
    uint64_t seen_ = 0, count_ = 0;           // of the other end; here
    size_t bytes_ = 0;
    // So that not each frame costs new pages of memory: making those takes longer than filling them.
    std::vector<Bytes> spare_;
    size_t spare_bytes_ = 0;
    Bytes spare_body_;
};

}  // namespace omx
