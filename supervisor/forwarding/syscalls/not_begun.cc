// Calls that have met a signal before their deputy could begin them. For their guests they have begun: home may have been
// busy, or memory travelling, for longer than it took an alarm to ring.
#include <fcntl.h>
#include <algorithm>
#include <linux/major.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>

#include <cstring>

#include "loader/os/cpu_usage.h"
#include "loader/os/task_status.h"
#include "loader/os/local_files.h"
#include "protocol/base/kernel_abi.h"
#include "protocol/syscalls/heap_arena.h"
#include "protocol/syscalls/judges.h"
#include "protocol/syscalls/table.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/forwarding/syscalls/syscall_server.h"

namespace omx {

namespace {
constexpr size_t kLongWriteBytes = 16 << 10;           // a shorter one is as fast as any other call

// What a call on a descriptor waits for; 0: it is none that does, or it doesn't want to.
short waits_for(uint32_t nr, const CallArgs& args) {
    bool is_plain = nr != SYS_connect && nr != SYS_sendfile && nr != SYS_pwritev2 && nr != SYS_sendmmsg && nr != SYS_recvmmsg;
    return is_plain && !(message_flags_of(nr, args) & MSG_DONTWAIT) ? row_of(nr).socket_events : short{0};
}

// Children, and none of them has anything to tell.
bool has_silent_children(HomePid pid) {
    auto children = children_of(pid);
    for (auto child : children)
        if (char state = TaskStatus(child).state(); state == 'Z' || state == 'T') return false;
    return !children.empty();
}
}  // namespace

static bool would_wait(const DeputyThread& t, const HomeCall& call) {
    if (waits_for_children(call.nr, call.guest)) return has_silent_children(t.process->pid);
    short events = waits_for(call.nr, call.guest);
    if (!events) return false;
    auto file = borrow_descriptor(t, static_cast<int>(call.guest[0]));
    if (!file || fcntl(file->get(), F_GETFL) & O_NONBLOCK) return false;
    pollfd asked{file->get(), events, 0};
    return poll(&asked, 1, 0) == 0;
}

// It begins anew, behind the handler. But one that would wait is over then, or the alarm that should end it would be lost.
uint16_t restart_of_not_begun(const DeputyThread& t, const HomeCall& call, const FindOurs& ours) {
    auto takes_time = [&](uint64_t at) {
        timespec time{};
        if (auto there = ours(at)) std::memcpy(&time, there, sizeof time);
        return time.tv_sec || time.tv_nsec;
    };
    if (only_waits(call.nr, call.deputy, takes_time)) return abi::kErestartNoHand;
    return waits_for_lock(call.nr, call.guest) || would_wait(t, call) ? abi::kErestartSys : abi::kErestartNoIntr;
}

uint16_t restart_of_not_begun(DeputyThread& t, const HomeCall& call) {
    return restart_of_not_begun(t, call, [&](uint64_t at) { return in_slot(t, at, sizeof(timespec)); });
}

bool misses_signals(const CallHead& head) {
    return place_of(head.nr, head.args).place != Place::life &&
           (may_block(head.nr, head.args) || head.nr == SYS_rt_sigprocmask);
}

// A write may travel for longer than a timer takes to ring again, and would never begin. A file keeps nobody waiting, so it may
// begin in front of the handler. A stream may take less than it is given if a handler runs (remote/process/state/overtaken_write.h).
Sink sink_of_long_write(const DeputyThread& t, uint32_t nr, const CallArgs& args, size_t bytes) {
    bool has_offset = nr == SYS_pwrite64 || nr == SYS_pwritev || nr == SYS_pwritev2;
    if (bytes <= kLongWriteBytes || (!has_offset && waits_for(nr, {}) != POLLOUT)) return Sink::other;
    auto number = static_cast<int>(args[0]);
    struct stat facts;
    // A descriptor that is not open for writing keeps nobody waiting either. Its link in /proc has its access mode.
    auto link = fmt::format("/proc/{}/fd/{}", t.tid.value, number);
    auto may_change = [](auto& each) { return each.second->told.have_files_to_open(); };
    bool fails = lstat(link.c_str(), &facts) == 0 ? !(facts.st_mode & S_IWUSR) : errno == ENOENT;
    if (fails && std::ranges::none_of(t.process->threads, may_change)) return Sink::file;
    auto file = borrow_descriptor(t, number);
    if (!file && file.error().code == kServed) return Sink::file;
    if (!file || !cached_stat(file->get(), facts)) return Sink::other;
    bool is_null = S_ISCHR(facts.st_mode) && major(facts.st_rdev) == MEM_MAJOR;
    if (S_ISREG(facts.st_mode) || S_ISBLK(facts.st_mode) || is_null) return Sink::file;
    if (has_offset) return Sink::other;
    int type = 0;
    socklen_t length = sizeof type;
    if (S_ISSOCK(facts.st_mode)) getsockopt(file->get(), SOL_SOCKET, SO_TYPE, &type, &length);
    return type == SOCK_STREAM || S_ISFIFO(facts.st_mode) || isatty(file->get()) ? Sink::stream : Sink::other;
}

void SyscallServer::answer_not_begun(const Thread& t, const CallHead& head, const CallOrigin& from, View body, bool is_overtaken) {
    HeapArena arena;
    auto call = decode_call(body, arena);
    if (arena.has_partial_buffer()) return answer_without_deputy(head, from, {.result = -EINTR, .restart = abi::kErestartNoIntr});
    if (!call) return session_.link_lost(call.error());
    auto ours = [&](uint64_t at) {
        return at == arena.bad_address().value ? nullptr : reinterpret_cast<const std::byte*>(at);
    };
    static constexpr std::byte kMayBeShorter{1};
    bool to_stream = is_overtaken && sink_of_long_write(t, head.nr, head.args, body.size()) == Sink::stream;
    answer_without_deputy(head, from, {.result = -EINTR, .restart = restart_of_not_begun(t, *call, ours)},
                          View(&kMayBeShorter, to_stream ? 1 : 0));
}

// The same of a call that is here and waits for its deputy, which has just been seen to get the signal.
void SyscallServer::interrupt_waiting(Thread& t) {
    if (!t.call.queued()) return;
    auto head = peek_call(View(t.call.queued()->body));
    if (!head || !misses_signals(*head)) return;
    auto [from, body] = t.call.take_queued();
    answer_not_begun(t, *head, from, View(body));
}

}  // namespace omx
