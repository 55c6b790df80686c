#include "supervisor/saving/dump/kernel_objects.h"

#include <fcntl.h>
#include <linux/netlink.h>
#include <linux/rtnetlink.h>
#include <linux/sock_diag.h>
#include <linux/unix_diag.h>
#include <netinet/tcp.h>
#include <sys/eventfd.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/sysmacros.h>
#include <sys/timerfd.h>
#include <sys/uio.h>
#include <sys/un.h>

#include <sstream>

#include "protocol/base/descriptor_io.h"
#include "protocol/base/unique_fd.h"
#include "supervisor/saving/dump/process_census.h"

namespace omx {
namespace {

template <class T>
T socket_option(int fd, int name) {
    T value{};
    socklen_t size = sizeof value;
    getsockopt(fd, SOL_SOCKET, name, &value, &size);
    return value;
}

timespec time_in(const DescriptorInfo& info, std::string_view field) {
    std::istringstream words{std::string(field_in(info.text(), field))};
    timespec time{};
    char mark = 0;
    words >> mark >> time.tv_sec >> mark >> time.tv_nsec;
    return time;
}

SavedTimerFd read_timer(const DescriptorInfo& info) {
    constexpr long kSecond = 1'000'000'000;
    SavedTimerFd timer{static_cast<int32_t>(info.number("clockid")), false, time_in(info, "it_value"),
                       time_in(info, "it_interval"), info.number("ticks")};
    timer.is_absolute = timer.clock == CLOCK_REALTIME && (info.number("settime flags", 8) & TFD_TIMER_ABSTIME) &&
                        (timer.value.tv_sec || timer.value.tv_nsec);
    timespec now{};
    if (timer.is_absolute) clock_gettime(CLOCK_REALTIME, &now);
    auto ns = timer.value.tv_nsec + now.tv_nsec;
    timer.value = {timer.value.tv_sec + now.tv_sec + ns / kSecond, ns % kSecond};
    return timer;
}

// Before Linux 6.5 only a read shows whether it is a semaphore. The job is frozen, and the count is put back.
SavedEventFd read_counter(int fd, const DescriptorInfo& info) {
    auto count = info.number("eventfd-count", 16);
    if (!field_in(info.text(), "eventfd-semaphore").empty()) return {count, info.number("eventfd-semaphore") != 0};
    auto take = [fd] {
        eventfd_t value = 0;
        iovec into{&value, sizeof value};
        preadv2(fd, &into, 1, -1, RWF_NOWAIT);
        return value;
    };
    auto raised = std::max<uint64_t>(count, 2);
    if (raised > count) eventfd_write(fd, raised - count);
    auto taken = take(), left = raised - std::min(raised, taken);
    if (left > count) take();
    if (left < count) eventfd_write(fd, count - left);
    return {count, taken == 1};
}

// With an offset for peeks, each one goes on behind the last.
Status peek_all(int fd, const UnixSocket& socket, std::vector<RawText>& messages) {
    constexpr size_t kLongestMessage = 1 << 22;
    std::vector<char> buffer(kLongestMessage);
    for (int empty_ones = 0;;) {
        auto got = recv(fd, buffer.data(), buffer.size(), MSG_PEEK | MSG_DONTWAIT);
        // For these two kinds, 0 is also the end.
        if ((got < 0 && errno == EAGAIN) || (got == 0 && socket.type != SOCK_DGRAM && (socket.shutdown & 1))) return {};
        if (got < 0) return fail_errno("a socket that cannot be read");
        if (got == 0 && ++empty_ones > 1 << 16) return fail("a socket whose messages cannot be read");
        messages.emplace_back(std::string_view(buffer.data(), static_cast<size_t>(got)));
    }
}

}  // namespace

Result<SavedPipe> read_pipe(int any_end, int reader) {
    int capacity = fcntl(any_end, F_GETPIPE_SZ), bytes = 0;
    SavedPipe pipe{.capacity = static_cast<uint32_t>(capacity)};
    if (reader < 0 || ioctl(reader, FIONREAD, &bytes) < 0 || bytes == 0) return pipe;
    auto [from, to] = OMX_VALUE(make_pipe(O_NONBLOCK));
    fcntl(to.get(), F_SETPIPE_SZ, capacity);
    auto size = static_cast<size_t>(bytes);
    pipe.content.bytes.resize(size);
    // A pipe of packets gives them one by one.
    if (tee(reader, to.get(), size, SPLICE_F_NONBLOCK) != bytes ||
        read(from.get(), pipe.content.bytes.data(), size) != bytes)
        return fail("a pipe whose content cannot be copied");
    return pipe;
}

bool is_at_its_end(int reader) {
    auto [from, to] = make_pipe().value_or(PipeEnds());
    return tee(reader, to.get(), 1, SPLICE_F_NONBLOCK) == 0;
}

Result<UnixSocket> inspect_socket(int fd, uint64_t inode) {
    if (socket_option<int>(fd, SO_DOMAIN) != AF_UNIX) return fail("a network socket");
    return inspect_unix_socket(inode);
}

bool leads_to_name_service(const UnixSocket& socket) {
    auto peer = socket.peer ? inspect_unix_socket(socket.peer).value_or(UnixSocket()) : UnixSocket();
    return peer.name == "/var/lib/sss/pipes/nss";
}

Result<UnixSocket> inspect_unix_socket(uint64_t inode) {
    struct {
        nlmsghdr head;
        unix_diag_req body;
    } request{{sizeof request, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST, 0, 0},
              {AF_UNIX,
               0,
               0,
               ~0U,
               static_cast<uint32_t>(inode),
               UDIAG_SHOW_NAME | UDIAG_SHOW_PEER | UDIAG_SHOW_RQLEN,
               {~0U, ~0U}}};
    UniqueFd kernel(socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC, NETLINK_SOCK_DIAG));
    if (!kernel) return fail_errno("a Unix socket that cannot be inspected");
    Bytes answer(4096);
    auto got =
        send(kernel.get(), &request, sizeof request, 0) > 0 ? recv(kernel.get(), answer.data(), answer.size(), 0) : -1;
    Reader in(View(answer).first(static_cast<size_t>(std::max<ssize_t>(got, 0))));
    if (in.get<nlmsghdr>().nlmsg_type != SOCK_DIAG_BY_FAMILY)
        return fail("a Unix socket, about which this kernel does not tell (it needs the module unix_diag)");
    auto facts = in.get<unix_diag_msg>();
    UnixSocket socket{.type = facts.udiag_type, .is_listening = facts.udiag_state == TCP_LISTEN};
    while (in.left() >= sizeof(rtattr)) {
        auto attribute = in.get<rtattr>();
        Reader value(in.raw(RTA_ALIGN(attribute.rta_len) - sizeof attribute));
        if (attribute.rta_type == UNIX_DIAG_PEER) socket.is_connected = true, socket.peer = value.get<uint32_t>();
        while (attribute.rta_type == UNIX_DIAG_NAME && value.left() > 0) {
            auto letter = value.get<char>();
            if (!letter) break;
            socket.name += letter;
        }
        if (attribute.rta_type == UNIX_DIAG_SHUTDOWN) socket.shutdown = value.get<uint8_t>();
        if (attribute.rta_type == UNIX_DIAG_RQLEN)
            socket.waiting = value.get<uint32_t>(), socket.backlog = value.get<int32_t>();
    }
    return socket;
}

Result<SavedSocketEnd> read_socket_end(int fd, const UnixSocket& socket) {
    SavedSocketEnd end{socket_option<int>(fd, SO_SNDBUF),       socket_option<int>(fd, SO_RCVBUF),
                       socket_option<int>(fd, SO_PASSCRED),     socket_option<timeval>(fd, SO_SNDTIMEO),
                       socket_option<timeval>(fd, SO_RCVTIMEO), socket.shutdown};
    if (DescriptorInfo(fd).number("scm_fds")) return fail_for_now("a socket in which descriptors are under way");
    // A peek at an empty socket would take its pending error.
    if (socket.type != SOCK_DGRAM && !socket.waiting) return end;
    int before = socket_option<int>(fd, SO_PEEK_OFF), start = 0;
    setsockopt(fd, SOL_SOCKET, SO_PEEK_OFF, &start, sizeof start);
    auto peeked = peek_all(fd, socket, end.unread);
    setsockopt(fd, SOL_SOCKET, SO_PEEK_OFF, &before, sizeof before);
    OMX_TRY(peeked);
    return end;
}

Result<SavedListener> read_listener(int fd, const UnixSocket& socket) {
    if (socket.waiting) return fail_for_now("a socket at which a connection waits");
    sockaddr_un address{};
    socklen_t size = sizeof address;
    getsockname(fd, reinterpret_cast<sockaddr*>(&address), &size);
    std::string_view name(std::data(address.sun_path),
                          std::min(size - sizeof address.sun_family, sizeof address.sun_path));
    if (!name.starts_with('/') && !name.starts_with('\0')) return fail("a socket that listens at a relative path");
    if (name.starts_with('/') && access(std::string(name).c_str(), F_OK) < 0)
        return fail("a socket whose name has been removed");
    return SavedListener{socket.type, socket.backlog, RawText(name)};
}

Status check_anonymous_inode(const std::string& link) {
    for (const char* kind : {"eventfd", "timerfd", "signalfd", "eventpoll", "pidfd"})
        if (link == fmt::format("anon_inode:[{}]", kind)) return {};
    return fail(fmt::format("of a kind that cannot be saved ({})", printable(link)));
}

Status check_device(const std::string& link) {
    for (const char* harmless : {"/dev/null", "/dev/zero", "/dev/full", "/dev/random", "/dev/urandom"})
        if (link == harmless) return {};
    return fail(fmt::format("a device ({})", printable(link)));
}

bool is_terminal(const struct stat& facts) {
    auto kind = major(facts.st_rdev), unit = minor(facts.st_rdev);
    return S_ISCHR(facts.st_mode) &&
           ((kind >= 136 && kind <= 143) || (kind == 4 && unit < 64) || (kind == 5 && unit < 2));
}

Result<SavedObject> read_anonymous_inode(int fd, const std::string& link, const DescriptorInfo& info) {
    OMX_TRY(check_anonymous_inode(link));
    if (link == kEventFdLink) return read_counter(fd, info);
    if (link == "anon_inode:[timerfd]") return read_timer(info);
    if (link == "anon_inode:[signalfd]") return SavedSignalFd{info.number("sigmask", 16)};
    if (link == "anon_inode:[eventpoll]") return SavedEpoll();
    return SavedPidFd{innermost_id_in(info.text(), "NSpid")};
}

std::vector<SavedLock> locks_in(const DescriptorInfo& info) {
    using enum SavedLock::Kind;
    std::vector<SavedLock> locks;
    for (const auto& lock : info.locks()) {
        const auto kind = lock.kind == "FLOCK" ? flock : lock.kind == "POSIX" ? of_process : of_open_file;
        const auto length = lock.last == ListedLock::kEndOfFile ? 0 : lock.last - lock.first + 1;
        locks.push_back({kind, lock.is_exclusive, lock.first, length});
    }
    return locks;
}

std::vector<SavedEpollItem> epoll_items_in(const std::string& info) {
    std::vector<SavedEpollItem> items;
    std::istringstream lines(info);
    for (std::string line; std::getline(lines, line);) {
        std::istringstream words(line);
        std::string label, skipped;
        SavedEpollItem item;
        if (words >> label >> item.number >> skipped >> std::hex >> item.events >> skipped >> item.data &&
            label == "tfd:")
            items.push_back(item);
    }
    return items;
}

}  // namespace omx
