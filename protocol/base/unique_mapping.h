// Memory that this process has mapped. It is move-only, and unmaps itself.
#pragma once
#include <sys/mman.h>

#include <cstdint>
#include <memory>

namespace omx {

class UniqueMapping {
public:
    UniqueMapping() = default;
    // As mmap(2). After a failure it is empty, and errno says why.
    UniqueMapping(size_t bytes, int protection, int flags, int fd = -1, uint64_t offset = 0) {
        void* at = mmap(nullptr, bytes, protection, flags, fd, static_cast<off_t>(offset));
        if (at != MAP_FAILED) memory_ = {static_cast<std::byte*>(at), Unmap{bytes}};
    }
    static UniqueMapping anonymous(size_t bytes, int flags = MAP_PRIVATE) {
        return {bytes, PROT_READ | PROT_WRITE, flags | MAP_ANONYMOUS};
    }
    static UniqueMapping shared(int fd, size_t bytes, uint64_t offset = 0) {
        return {bytes, PROT_READ | PROT_WRITE, MAP_SHARED, fd, offset};
    }

    explicit operator bool() const { return memory_ != nullptr; }
    template <class T = std::byte>
    [[nodiscard]] T* data() const {
        return reinterpret_cast<T*>(memory_.get());
    }
    [[nodiscard]] size_t size() const { return memory_ ? memory_.get_deleter().bytes : 0; }
    void advise(int advice) const { madvise(data(), size(), advice); }
    // The memory stays mapped for good.
    std::byte* release() { return memory_.release(); }

private:
    struct Unmap {
        size_t bytes;
        void operator()(std::byte* memory) const { munmap(memory, bytes); }
    };
    std::unique_ptr<std::byte, Unmap> memory_;
};

}  // namespace omx
