// Frames that have left and that the other end hasn't said to have received. Should the connection break, they leave once
// more over the next one.
//
// Most frames are small and over in microseconds: they lie one behind the other in memory that is used again and again.
#pragma once
#include "protocol/wire/frames.h"
#include "protocol/transport/page_buffer.h"
#include "protocol/transport/page_pipe.h"
#include <deque>
#include <memory>
#include <sys/uio.h>

namespace omx {

class UnseenFrames {
public:
    // A frame, copied.
    void add(std::span<const iovec> pieces);
    // Taken over. `pages`, if any, are the end of its body, which is not in `frame`.
    void add(Bytes frame, std::unique_ptr<PagePipe> pages = nullptr);
    // One whose body is taken, without a copy; a buffer that isn't needed any more is left in its place.
    void take_over(const FrameHeader&, Bytes& body);
    // One that ends with `tail`, which lies in `buffer`. That is taken; one that the other end is done with is left in its place, or none.
    void borrow(Bytes head, View tail, PageBuffer& buffer);
    // The way of such a tail to the socket. It is closed when the last of them has been seen.
    PagePipe& pipe_for_borrowed();
    // The same pages once more, to be added when they have left; null: there is no room for them.
    std::unique_ptr<PagePipe> share(const PagePipe&);

    // Copies the pages out of the pipes that share() has made, and closes those.
    void close_shared_pipes();
    // Out of their pipes, all of which are closed, and out of borrowed buffers.
    void copy_pages();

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
        std::unique_ptr<PagePipe> pages{};
        Bytes body{};
        PageBuffer borrowed{};
        View tail{};                          // in there
        size_t end_of_first() const;
        bool is_full(size_t more) const { return pages || !body.empty() || !tail.empty() || bytes.capacity() - bytes.size() < more; }
    };
    void drop_first();
    void let_go_of_pages();
    void end_borrowing();
    Bytes memory_for(size_t bytes);
    void keep(Bytes memory);

    std::deque<Block> blocks_;
    uint64_t seen_ = 0, count_ = 0;           // of the other end; here
    size_t bytes_ = 0;
    // So that not each frame costs new pages of memory: making those takes longer than filling them.
    std::vector<Bytes> spare_;
    size_t spare_bytes_ = 0;
    Bytes spare_body_;
    std::unique_ptr<PagePipe> spare_pages_, used_pages_;
    size_t borrowed_ = 0;                     // blocks with such a buffer; while there are some:
    std::vector<PageBuffer> spare_buffers_;
    std::unique_ptr<PagePipe> borrowed_pipe_;
};

}  // namespace omx
