// Pages of our own that a socket may go on reading after it has taken them (Link::lend). They are a mapping for themselves: unlike
// memory that has been freed, what has been unmapped is never written to while the kernel still holds it.
#pragma once
#include "protocol/base/bytes.h"
#include <sys/mman.h>
#include <utility>

namespace omx {

class PageBuffer {
public:
    PageBuffer() = default;
    // Empty if there is no memory.
    explicit PageBuffer(size_t bytes) {
        void* at = mmap(nullptr, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);
        if (at != MAP_FAILED) bytes_ = {static_cast<std::byte*>(at), bytes};
    }
    PageBuffer(PageBuffer&& other) noexcept : bytes_(std::exchange(other.bytes_, {})) {}
    PageBuffer& operator=(PageBuffer other) noexcept { return std::swap(bytes_, other.bytes_), *this; }
    ~PageBuffer() {
        if (!bytes_.empty()) munmap(bytes_.data(), bytes_.size());
    }

    std::span<std::byte> bytes() const { return bytes_; }

private:
    std::span<std::byte> bytes_;
};

}  // namespace omx
