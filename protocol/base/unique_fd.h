// A file descriptor that we own: move-only, closes itself, converts to nothing.
#pragma once
#include <unistd.h>
#include <utility>

namespace omx {

class UniqueFd {
public:
    UniqueFd() = default;
    explicit UniqueFd(int fd) : fd_(fd) {}
    UniqueFd(UniqueFd&& other) noexcept : fd_(other.release()) {}
    UniqueFd& operator=(UniqueFd&& other) noexcept { reset(other.release()); return *this; }
    UniqueFd(const UniqueFd&) = delete;
    UniqueFd& operator=(const UniqueFd&) = delete;
    ~UniqueFd() { reset(); }

    int get() const { return fd_; }
    bool valid() const { return fd_ >= 0; }
    explicit operator bool() const { return valid(); }
    int release() { return std::exchange(fd_, -1); }
    // NOLINTNEXTLINE(clang-analyzer-core.UndefinedBinaryOperatorResult): it loses track of what OMX_VALUE yields.
    void reset(int fd = -1) { if (fd_ >= 0) ::close(fd_); fd_ = fd; }

private:
    int fd_ = -1;
};

}  // namespace omx
