#include "supervisor/files/delegation/stream_output.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/sysmacros.h>
#include <sys/uio.h>
#include <termios.h>

#include <climits>

#include <algorithm>
#include "loader/os/local_files.h"
#include "loader/os/task_stat.h"

namespace omx {
namespace {

// So much output may still appear after ^C.
constexpr uint32_t kTerminalCredit = 8 << 10;
constexpr int kMaxPipeCredit = 64 << 10;

// With TOSTOP a write may have to stop its process.
bool is_plain_terminal_of(HomePid pid, int fd, const struct stat& file) {
    constexpr int kTerminalField = 7;
    termios modes{};
    return S_ISCHR(file.st_mode) && TaskStat(pid)[kTerminalField] == file.st_rdev && tcgetattr(fd, &modes) == 0 &&
           !(modes.c_lflag & TOSTOP);
}

int events_of(int fd) {
    pollfd asked{fd, POLLOUT, 0};
    poll(&asked, 1, 0);
    return asked.revents;
}

// Pipes lack RWF_NOWAIT before Linux 6.4. One that polls as writable has room for PIPE_BUF.
ssize_t write_to_blocking_pipe(int fd, View data) {
    iovec piece{const_cast<std::byte*>(data.data()), data.size()};
    auto bytes = pwritev2(fd, &piece, 1, -1, RWF_NOWAIT);
    if (bytes >= 0 || errno != EOPNOTSUPP) return bytes;
    return events_of(fd) ? write(fd, data.data(), std::min<size_t>(data.size(), PIPE_BUF)) : 0;
}

}  // namespace

UniqueFd open_without_blocking(int fd, int access) {
    return UniqueFd(open(fmt::format("/proc/self/fd/{}", fd).c_str(), access | O_NONBLOCK | O_NOCTTY | O_CLOEXEC));
}

std::shared_ptr<OutputStream> OutputStream::open(UniqueFd copy, const struct stat& file, HomePid pid) {
    int flags = fcntl(copy.get(), F_GETFL);
    bool is_pipe = S_ISFIFO(file.st_mode);
    if ((flags & O_ACCMODE) == O_RDONLY || (flags & (O_NONBLOCK | O_DIRECT | O_ASYNC))) return nullptr;
    // A named pipe can get a new reader, for whom everything that a write has accepted must be there.
    if (is_pipe && !link_of_descriptor(copy.get()).starts_with("pipe:")) return nullptr;
    bool is_null = S_ISCHR(file.st_mode) && file.st_rdev == makedev(1, 3);
    if (!is_pipe && !is_null && !is_plain_terminal_of(pid, copy.get(), file)) return nullptr;
    auto own = open_without_blocking(copy.get(), O_WRONLY);
    if (!own && !is_pipe) return nullptr;
    bool may_block = !own;
    return std::make_shared<OutputStream>(
        OutputStream{std::move(may_block ? copy : own), {file.st_dev, file.st_ino}, is_pipe, may_block});
}

bool OutputStream::is_ready() const { return events_of(fd.get()) == POLLOUT; }

// A pipe's pages may be only half full.
uint32_t OutputStream::room() const {
    int unread = 0;
    if (!is_ready()) return 0;
    if (!is_pipe) return isatty(fd.get()) ? kTerminalCredit : kMaxPipeCredit;
    ioctl(fd.get(), FIONREAD, &unread);
    return static_cast<uint32_t>(std::max(0, std::min(fcntl(fd.get(), F_GETPIPE_SZ) / 2, kMaxPipeCredit) - unread));
}

View OutputStream::write(View data) const {
    while (!data.empty()) {
        auto bytes = may_block ? write_to_blocking_pipe(fd.get(), data) : ::write(fd.get(), data.data(), data.size());
        if (bytes <= 0) return bytes == 0 || errno == EAGAIN || errno == EINTR ? data : View();
        data = data.subspan(static_cast<size_t>(bytes));
    }
    return data;
}

void StreamOutput::write(const std::shared_ptr<OutputStream>& stream, Author author, View data) {
    auto id = stream->id;
    if (!holds(id)) {
        data = stream->write(data);
        // Another writer has taken the room. Holding the data would also hold up its author.
        if (!data.empty() && stream->is_pipe && enlarge(*stream, 2 * original_size(*stream)))
            data = stream->write(data);
        if (data.empty()) return;
        queues_[id].stream = stream;
        loop_.watch_writable(stream->fd.get(), [this, id] { on_writable(id); });
    }
    queues_[id].writes.emplace_back(author, Bytes(data.begin(), data.end()));
    held_bytes_ += data.size();
}

void StreamOutput::on_writable(FileId id) {
    auto& [stream, writes] = queues_.at(id);
    for (; !writes.empty(); writes.pop_front()) {
        auto& data = writes.front().second;
        auto left = stream->write(data);
        held_bytes_ -= data.size() - left.size();
        data.erase(data.begin(), data.end() - std::ssize(left));
        if (!data.empty()) return;
    }
    loop_.unwatch_writable(stream->fd.get());
    queues_.erase(id);
    drained_();
}

bool StreamOutput::holds(const std::function<bool(Author)>& is_meant) const {
    return std::ranges::any_of(queues_, [&](auto& queue) {
        return std::ranges::any_of(queue.second.writes, [&](auto& each) { return is_meant(each.first); });
    });
}

int StreamOutput::original_size(const OutputStream& pipe) const {
    int size = fcntl(pipe.fd.get(), F_GETPIPE_SZ);
    auto known = enlarged_.find(pipe.id);
    return known != enlarged_.end() && known->second.enlarged == size ? known->second.original : size;
}

bool StreamOutput::enlarge(const OutputStream& pipe, int bytes) {
    constexpr size_t kMaxRemembered = 256;
    int original = original_size(pipe);
    if (fcntl(pipe.fd.get(), F_SETPIPE_SZ, bytes) < 0) return false;
    if (enlarged_.size() == kMaxRemembered) enlarged_.erase(enlarged_.begin());
    enlarged_[pipe.id] = {original, bytes};
    return true;
}

bool StreamOutput::shrink(const OutputStream& pipe) {
    if (!enlarged_.contains(pipe.id)) return true;
    int original = original_size(pipe), size = original;
    while (size < enlarged_[pipe.id].enlarged && fcntl(pipe.fd.get(), F_SETPIPE_SZ, size) < 0) size *= 2;
    size == original ? void(enlarged_.erase(pipe.id)) : void(enlarged_[pipe.id].enlarged = size);
    return size == original;
}

}  // namespace omx
