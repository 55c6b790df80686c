// Whoever starts programs makes pipes first, and then mostly closes their ends or puts them where they belong: a shell does so five
// times for each $(…). Nothing can go wrong with that, so nobody waits for home, which hears of it ahead of whatever else it is told.
#include "protocol/syscalls/judges.h"
#include "remote/worker.h"
#include <asm/ioctls.h>
#include <fcntl.h>
#include <sys/syscall.h>

namespace omx {

namespace {
bool opens_or_closes(uint32_t nr) { return nr == SYS_openat || nr == SYS_open || nr == SYS_close; }
}  // namespace

// Home is asked for this.
void Worker::note_descriptors(Process& p, uint32_t nr, const CallArgs& args) {
    bool of_flags = nr == SYS_fcntl && (args[1] == F_GETFD || args[1] == F_SETFD || args[1] == F_GETFL);
    bool only_asks = (nr == SYS_prlimit64 && !args[2]) || (nr == SYS_ioctl && args[1] == TCGETS);
    if (opens_or_closes(nr)) p.free_numbers.ask();
    else if (!leaves_numbers(nr) && !only_asks && !of_flags) p.free_numbers = {};
}

// … and has answered.
void Worker::follow_numbers(Process& p, const GuestCall& call, int64_t result) {
    if (!opens_or_closes(call.nr)) return;
    p.free_numbers.answered();
    bool sees_all_in_order = p.lane.state != GuestLane::State::on && p.threads.size() == 1 && p.open.use_count() == 1;
    if (!sees_all_in_order) p.free_numbers = {};
    else if (call.nr == SYS_close) p.free_numbers.closed(static_cast<int>(call.args[0]));
    else if (result >= 0) p.free_numbers.opened(static_cast<int>(result));
}

// Of a table that this process has alone: home has a deputy for each process, and they go by no common order.
bool Worker::may_tell_descriptors(const Process& p) {
    return p.may_tell && !p.homing && !p.frozen && p.lane.state != GuestLane::State::on && p.open.use_count() == 1;
}

// False: home has to be asked.
bool Worker::tells_descriptor_call(Thread& t, uint64_t notification, uint32_t nr, const CallArgs& args) {
    auto& p = *t.process;
    auto number = static_cast<int>(args[0]), other = static_cast<int>(args[1]);
    bool closes = nr == SYS_close;
    if ((!closes && nr != SYS_dup2) || !p.open->contains(number) || !may_tell_descriptors(p) || !t.may_run_ahead()) return false;
    constexpr int kStandard = 2;                   // no limit of open files is below those
    if (!closes && (other < 0 || (other > kStandard && !p.open->contains(other)))) return false;
    drop_ahead(p);
    calls_to_tell_.push_back({t.tid, nr, {args[0], args[1]}});
    t.told++;
    if (closes) p.free_numbers.closed(number);
    else p.free_numbers = {};
    int result = closes ? 0 : other;
    follow_descriptors(t, {.notification = notification, .nr = nr, .args = args}, result);
    p.listener->answer(notification, result);
    return true;
}

// Home's half of a call has succeeded: which descriptors are surely open now, and can't fail to be closed.
void Worker::follow_descriptors(Thread& t, const GuestCall& call, int64_t result) {
    auto& p = *t.process;
    auto& open = *p.open;
    release_installed(t, call);
    if (p.lane.state == GuestLane::State::on) return;      // we don't see what it closes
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

}  // namespace omx
