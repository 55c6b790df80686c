// A file's pages on their way to a socket: the kernel keeps references to them in a pipe, and nobody copies them. What
// their reader gets is what they hold when they arrive: the content at some moment of his call, as with any read.
#pragma once
#include "protocol/base/bytes.h"
#include "protocol/base/unique_fd.h"
#include <cstddef>
#include <cstdint>
#include <memory>

namespace omx {

class Loop;

class PagePipe {
public:
    // More than the kernel gives an ordinary user.
    static constexpr size_t kMostBytes = 1 << 20;

    // The pipe is made at its first use, and only if the user's allowance has room (docs/allowances.md).
    PagePipe();
    // This one also gives the pipe back within a second of being empty. Only the loop's thread may use it.
    explicit PagePipe(Loop&);
    ~PagePipe();
    PagePipe(const PagePipe&) = delete;
    PagePipe& operator=(const PagePipe&) = delete;

    // Whether it could hold them: a page that is touched takes a place, however little of it.
    bool has_room(uint64_t at, size_t bytes);
    // All of these bytes of the file, instead of what it held before; or false, and it is empty.
    bool fill(int file, uint64_t at, size_t bytes);
    // Likewise of our own memory, which must stay as it is until its reader has it.
    bool fill(View);
    // The same pages as the other one holds, which keeps them; or false, and it is empty.
    bool share(const PagePipe&);
    // What it holds, copied out; then it is empty.
    void take(std::byte* to);
    void clear();

    size_t bytes() const { return bytes_; }
    int fd() const { return out_.get(); }
    void left(size_t bytes) { bytes_ -= bytes; }        // by splice(2) from fd()

private:
    struct Ration;
    bool open();
    void close();
    bool holds(ssize_t got, size_t wanted);

    std::unique_ptr<Ration> ration_;
    UniqueFd in_, out_, nowhere_;
    size_t bytes_ = 0, places_ = 0;
};

}  // namespace omx
