#include "supervisor/saving/restore/made_objects.h"

#include <fcntl.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <sys/un.h>

namespace omx {
namespace {

Result<UniqueFd> made_or_failed(long fd, std::string_view what) {
    return fd >= 0 ? Result<UniqueFd>(UniqueFd(static_cast<int>(fd))) : fail_errno(what);
}

void set_option(const UniqueFd& socket, int name, const auto& value) {
    setsockopt(socket.get(), SOL_SOCKET, name, &value, sizeof value);
}

}  // namespace

UniqueFd reopen_descriptor(int fd, int flags) {
    return UniqueFd(open(fmt::format("/proc/self/fd/{}", fd).c_str(), flags | O_CLOEXEC));
}

Result<UniqueFd> remake(const SavedPipe& saved) {
    auto path = saved.path.text();
    UniqueFd both;
    if (std::array<int, 2> ends{}; path.empty() && pipe2(ends.data(), O_CLOEXEC) == 0) {
        UniqueFd reader(ends[0]), writer(ends[1]);
        both = reopen_descriptor(reader.get(), O_RDWR | O_NONBLOCK);
    } else if (mkfifo(path.c_str(), S_IRUSR | S_IWUSR) == 0 || errno == EEXIST) {
        both.reset(open(path.c_str(), (saved.awaits_writer ? O_RDONLY : O_RDWR) | O_NONBLOCK | O_CLOEXEC | O_NOCTTY));
    }
    auto name = path.empty() ? "a pipe" : printable(path);
    struct stat facts{};
    int unread = 0;
    if (!both || fstat(both.get(), &facts) < 0) return fail_errno(name);
    if (!S_ISFIFO(facts.st_mode) || facts.st_uid != geteuid() || ioctl(both.get(), FIONREAD, &unread) < 0 || unread)
        return fail(name + " is no longer an unused FIFO of yours");
    fcntl(both.get(), F_SETPIPE_SZ, saved.capacity);
    const auto& content = saved.content.bytes;
    if (!content.empty() && write(both.get(), content.data(), content.size()) != std::ssize(content))
        return fail(fmt::format("{} does not take the {} bytes that it held; raise fs.pipe-user-pages-soft", name,
                                content.size()));
    return both;
}

Result<std::array<UniqueFd, 2>> remake(const SavedSocketPair& saved) {
    std::array<int, 2> fds{};
    if (socketpair(AF_UNIX, saved.type | SOCK_CLOEXEC, 0, fds.data()) < 0) return fail_errno("a socket pair");
    std::array sockets{UniqueFd(fds[0]), UniqueFd(fds[1])};
    std::array ends{&saved.first, &saved.second};
    for (size_t i = 0; i < 2; i++) {
        const auto& sender = sockets.at(1 - i);
        set_option(sender, SO_SNDBUF, INT_MAX / 2);
        set_option(sockets.at(i), SO_PASSCRED, ends.at(i)->passes_credentials);
        for (const auto& [message] : ends.at(i)->unread)
            if (send(sender.get(), message.data(), message.size(), MSG_DONTWAIT) != std::ssize(message))
                return fail("a socket does not take the data that it held; raise net.core.wmem_max");
    }
    for (size_t i = 0; i < 2; i++) {
        const auto& end = *ends.at(i);
        // The kernel doubles these two.
        set_option(sockets.at(i), SO_SNDBUF, end.send_bytes / 2);
        set_option(sockets.at(i), SO_RCVBUF, end.receive_bytes / 2);
        set_option(sockets.at(i), SO_SNDTIMEO, end.send_time_out);
        set_option(sockets.at(i), SO_RCVTIMEO, end.receive_time_out);
        if (end.shutdown) shutdown(sockets.at(i).get(), end.shutdown - 1);
    }
    return sockets;
}

Result<UniqueFd> remake(const SavedListener& saved) {
    sockaddr_un address{.sun_family = AF_UNIX, .sun_path = {}};
    auto name = saved.address.text();
    auto bytes = name.copy(std::data(address.sun_path), sizeof address.sun_path);
    auto size = static_cast<socklen_t>(sizeof address.sun_family + bytes);
    const auto* generic = reinterpret_cast<const sockaddr*>(&address);
    UniqueFd probe(socket(AF_UNIX, saved.type | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
    // The saved job has left its socket's name behind.
    if (struct stat facts{}; probe && lstat(name.c_str(), &facts) == 0 && S_ISSOCK(facts.st_mode) &&
                             connect(probe.get(), generic, size) < 0 && errno == ECONNREFUSED)
        unlink(name.c_str());
    // Python's multiprocessing has a directory of its own for it in /tmp, which a reboot deletes.
    if (name.starts_with('/')) mkdir(name.substr(0, name.rfind('/')).c_str(), S_IRWXU);
    UniqueFd listener(socket(AF_UNIX, saved.type | SOCK_CLOEXEC, 0));
    auto before = umask(S_IRWXG | S_IRWXO);
    bool listens = listener && bind(listener.get(), generic, size) == 0 && listen(listener.get(), saved.backlog) == 0;
    umask(before);
    if (!listens) return fail_errno(fmt::format("listening at {}", printable(name.substr(0, name.find('\0', 1)))));
    return listener;
}

Result<UniqueFd> remake(const SavedEventFd& saved) {
    auto counter =
        made_or_failed(eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK | (saved.is_semaphore ? EFD_SEMAPHORE : 0)), "an eventfd");
    if (counter && eventfd_write(counter->get(), saved.count) < 0) return fail_errno("an eventfd");
    return counter;
}

Result<UniqueFd> remake(const SavedTimerFd& saved) {
    constexpr auto kSetTicks = _IOW('T', 0, uint64_t);
    auto timer = made_or_failed(timerfd_create(saved.clock, TFD_CLOEXEC), "a timerfd");
    itimerspec setting{saved.interval, saved.value};
    if (timer && (timerfd_settime(timer->get(), saved.is_absolute ? TFD_TIMER_ABSTIME : 0, &setting, nullptr) < 0 ||
                  (saved.ticks && ioctl(timer->get(), kSetTicks, &saved.ticks) < 0)))
        return fail_errno("a timerfd");
    return timer;
}

Result<UniqueFd> remake(const SavedSignalFd& saved) {
    return made_or_failed(syscall(SYS_signalfd4, -1, &saved.mask, sizeof saved.mask, O_CLOEXEC), "a signalfd");
}

Result<UniqueFd> remake(const SavedPidFd& saved) {
    return made_or_failed(syscall(SYS_pidfd_open, saved.pid, 0), "a pidfd");
}

Result<UniqueFd> remake(const SavedEpoll&) { return made_or_failed(epoll_create1(EPOLL_CLOEXEC), "an epoll"); }

}  // namespace omx
