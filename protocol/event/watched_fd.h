// A descriptor whose handler runs while it is readable, and that the loop forgets before it is closed.
// The loop must outlive it. The handler may reset or destroy it.
#pragma once
#include "protocol/event/loop.h"

namespace omx {

class WatchedFd {
public:
    explicit WatchedFd(Loop& loop) : loop_(loop) {}
    WatchedFd(const WatchedFd&) = delete;
    WatchedFd& operator=(const WatchedFd&) = delete;
    ~WatchedFd() { reset(); }

    // Closes the former one.
    void watch(UniqueFd fd, Loop::Handler on_readable) {
        reset();
        fd_ = std::move(fd);
        loop_.watch_readable(fd_.get(), std::move(on_readable));
    }
    void reset() {
        if (fd_) loop_.unwatch_readable(fd_.get());
        fd_.reset();
    }
    [[nodiscard]] int get() const { return fd_.get(); }
    explicit operator bool() const { return fd_.valid(); }

private:
    Loop& loop_;
    UniqueFd fd_;
};

}  // namespace omx
