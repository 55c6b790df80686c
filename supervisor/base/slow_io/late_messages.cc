#include "supervisor/base/slow_io/late_messages.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/uio.h>
#include <unistd.h>

#include <utility>

#include "protocol/base/detached_thread.h"
#include "supervisor/base/os/output.h"

namespace omx {
namespace {

// Returns what is left. A file is always ready, and a terminal or an old kernel's pipe knows no RWF_NOWAIT.
std::string_view write_what_fits(int fd, std::string_view text) {
    pollfd room{fd, POLLOUT, 0};
    if (poll(&room, 1, 0) == 0) return text;
    const iovec piece{const_cast<char*>(text.data()), text.size()};
    bool is_pipe = fcntl(fd, F_GETPIPE_SZ) > 0;
    auto bytes = is_pipe ? pwritev2(fd, &piece, 1, -1, RWF_NOWAIT) : -1;
    if (bytes < 0 && (!is_pipe || errno == EOPNOTSUPP)) bytes = write(fd, text.data(), text.size());
    return bytes >= 0 ? text.substr(static_cast<size_t>(bytes)) : errno == EAGAIN ? text : "";
}

}  // namespace

LateMessages& LateMessages::of_this_process() {
    static LateMessages* current = nullptr;
    if (!current || current->process_ != getpid()) (current = new LateMessages())->process_ = getpid();
    return *current;
}

void LateMessages::write(int fd, std::string_view text) {
    constexpr size_t kMostBytes = 1 << 20;
    const std::scoped_lock lock(mutex_);
    if (fd < 0 || waiting_.size() > kMostBytes) return;
    waiting_ += is_writing_ ? text : write_what_fits(fd, text);
    if (is_writing_ || waiting_.empty()) return;
    is_writing_ = start_detached_thread([this, fd] { write_all(fd); });
    if (!is_writing_) std::ignore = write_text(fd, std::exchange(waiting_, {}), "");
}

void LateMessages::write_all(int fd) {
    std::unique_lock lock(mutex_);
    while (!waiting_.empty()) {
        auto text = std::exchange(waiting_, {});
        lock.unlock();
        std::ignore = write_text(fd, text, "");
        lock.lock();
    }
    is_writing_ = false;
    is_idle_.notify_all();
}

void LateMessages::await_end() {
    std::unique_lock lock(mutex_);
    is_idle_.wait(lock, [this] { return !is_writing_; });
}

}  // namespace omx
