// Whoever starts programs makes pipes first, and then mostly closes their ends or puts them where they belong: a shell does so five
// times for each $(…). Nothing can go wrong with that, so nobody waits for home, which hears of it ahead of whatever else it is told.
#include <asm/ioctls.h>
#include <fcntl.h>
#include <sys/resource.h>
#include <sys/syscall.h>

#include <algorithm>

#include "protocol/syscalls/judges.h"
#include "remote/fs/read_ahead.h"
#include "remote/session/one_way_calls.h"

namespace omx {

namespace {
bool opens_or_closes(uint32_t nr) { return nr == SYS_openat || nr == SYS_open || nr == SYS_close; }
}  // namespace

static void release_installed(GuestThread&, const GuestCall&);

bool others_change_numbers(Guests& guests, const GuestThread& t) {
    return std::ranges::any_of(t.process->threads, [&](pid_t tid) {
        auto& call = guests.thread(HomeTid(tid))->call.current();
        return tid != t.tid.value && call.id && !leaves_numbers(call.nr);
    });
}

// Home is asked for this.
void note_descriptors(Guests& guests, GuestThread& t, uint32_t nr, const CallArgs& args) {
    auto& p = *t.process;
    bool of_flags = nr == SYS_fcntl && (args[1] == F_GETFD || args[1] == F_SETFD || args[1] == F_GETFL);
    bool only_asks = (nr == SYS_prlimit64 && !args[2]) || (nr == SYS_ioctl && args[1] == TCGETS);
    if (opens_or_closes(nr) && !others_change_numbers(guests, t)) p.free_numbers.ask();
    else if (!leaves_numbers(nr) && !only_asks && !of_flags) p.free_numbers = {};
}

// … and has answered.
void follow_numbers(Guests& guests, GuestThread& t, const GuestCall& call, int64_t result) {
    if (!opens_or_closes(call.nr)) return;
    auto& p = *t.process;
    bool sees_all_in_order = p.free_numbers.answered() && p.open.use_count() == 1 &&
                             !others_change_numbers(guests, t);
    if (!sees_all_in_order) p.free_numbers = {};
    else if (call.nr == SYS_close) p.free_numbers.closed(static_cast<int>(call.args[0]));
    else if (result >= 0) p.free_numbers.opened(static_cast<int>(result));
}

// Of a table that this process has alone: home has a deputy for each process, and they go by no common order.
static bool may_tell_descriptors(const GuestProcess& p) {
    return p.may_tell && !p.homing && !p.frozen && p.open.use_count() == 1;
}

// False: home has to be asked.
bool ReadAhead::tells_descriptor_call(Thread& t, uint64_t notification, uint32_t nr, const CallArgs& args) {
    auto& p = *t.process;
    auto number = static_cast<int>(args[0]), other = static_cast<int>(args[1]);
    bool closes = nr == SYS_close;
    if ((!closes && nr != SYS_dup2) || !p.open->contains(number) || !may_tell_descriptors(p) || !t.may_run_ahead()) return false;
    constexpr int kStandard = 2;                   // no limit of open files is below those
    if (!closes && (other < 0 || (other > kStandard && !p.open->contains(other)))) return false;
    drop_ahead(p);
    one_way_.tell_later({t.tid, nr, {args[0], args[1]}});
    t.told++;
    if (closes) p.free_numbers.closed(number);
    else p.free_numbers = {};
    int result = closes ? 0 : other;
    follow_descriptors(t, {.notification = notification, .nr = nr, .args = args}, result);
    p.listener->answer(notification, result);
    return true;
}

// Home's half of a call has succeeded: which descriptors are surely open now, and can't fail to be closed.
void follow_descriptors(GuestThread& t, const GuestCall& call, int64_t result) {
    auto& p = *t.process;
    auto& open = *p.open;
    release_installed(t, call);
    auto number = static_cast<int>(call.args[0]), made = static_cast<int>(result);
    auto like = [&](int copy) { open.contains(number) ? void(open.insert(copy)) : void(open.erase(copy)); };
    switch (call.nr) {
        case SYS_close: open.erase(number); break;
        case SYS_close_range: case SYS_unshare: open.clear(); break;
        case SYS_dup: case SYS_dup2: case SYS_dup3: like(made); break;
        case SYS_fcntl:
            if (call.args[1] == F_DUPFD || call.args[1] == F_DUPFD_CLOEXEC) like(made);
            break;
        case SYS_pipe: case SYS_pipe2: {
            std::array<int, 2> ends{};
            auto bytes = std::as_writable_bytes(std::span(ends));
            p.memory.through(t.tid);
            if (p.may_tell && p.memory.read(GuestAddr(call.args[0]), bytes) == bytes.size()) open.insert(ends.begin(), ends.end());
            break;
        }
        default: break;
    }
}

// When the guest closes or replaces such a number the content must not stay pinned by it. Nobody but the guest can
// close it, so something that costs nothing is put in its place.
static void release_installed(GuestThread& t, const GuestCall& call) {
    auto& numbers = *t.process->installed;
    if (numbers.empty()) return;
    uint64_t first, last;
    switch (call.nr) {
        case SYS_close: first = last = static_cast<uint32_t>(call.args[0]); break;
        case SYS_dup2: case SYS_dup3: first = last = static_cast<uint32_t>(call.args[1]); break;
        case SYS_close_range:
            first = static_cast<uint32_t>(call.args[0]), last = static_cast<uint32_t>(call.args[1]);
            break;
        default: return;
    }
    static const auto nothing = sealed_zeroes(0);
    for (auto it = numbers.lower_bound(static_cast<int>(std::min<uint64_t>(first, INT32_MAX)));
         it != numbers.end() && static_cast<uint64_t>(*it) <= last;) {
        if (nothing) (void)t.process->listener->install(call.notification, nothing->get(), *it);
        it = numbers.erase(it);
    }
}

// What its loader has closed stays until then: the mapping pins the content anyway, and the next library gets the number.
void release_closed(GuestProcess& p, uint64_t notification) {
    static const auto nothing = sealed_zeroes(0);
    for (int number : std::exchange(p.closed_there, {}))
        if (nothing && p.installed->erase(number)) (void)p.listener->install(notification, nothing->get(), number);
}

}  // namespace omx
