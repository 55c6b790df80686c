#include "remote/forwarding/syscalls/busy_polls.h"

#include <poll.h>
#include <sys/syscall.h>

#include "loader/tracing/asleep.h"

namespace omx {
namespace {

// With a mask of its own, a call could also take a signal.
bool is_instant_poll(GuestThread& t, uint32_t nr, const CallArgs& args) {
    const auto& row = row_of(nr);
    const auto limit = args.at(row.time_out.argument);
    if (row.mask_argument >= 0 && args.at(static_cast<size_t>(row.mask_argument))) return false;
    if (nr != SYS_ppoll) return row.time_out.kind == TimeOutArg::milliseconds && static_cast<int>(limit) == 0;
    t.process->memory.through(t.tid);
    return read_time_out(t.process->memory, limit, kEndlessWait) == std::chrono::nanoseconds(0);
}

// Nothing if the call's array holds former results, which only home's reply clears.
std::optional<EmptyPolls::Question> question_of(GuestThread& t, uint32_t nr, const CallArgs& args) {
    constexpr size_t kMostEntries = 4096;
    if (nr == SYS_epoll_wait || nr == SYS_epoll_pwait) return EmptyPolls::Question{nr, args[0], args[1], args[2]};
    if (args[1] > kMostEntries) return std::nullopt;
    std::vector<pollfd> entries(args[1]);
    auto bytes = std::as_writable_bytes(std::span(entries));
    auto& memory = t.process->memory;
    memory.through(t.tid);
    if (memory.read(GuestAddr(args[0]), bytes) != bytes.size()) return std::nullopt;
    EmptyPolls::Question question{nr, args[0]};
    for (const auto& entry : entries) {
        if (entry.revents) return std::nullopt;
        question.push_back(static_cast<uint64_t>(entry.fd) << 32 | static_cast<uint16_t>(entry.events));
    }
    return question;
}

}  // namespace

bool BusyPolls::finds_nothing(GuestThread& t, uint32_t nr, const CallArgs& args) {
    const bool is_empty = is_known_empty(t, nr, args);
    auto credit = credits_.find(t.process->pid);
    if (credit != credits_.end() && credit->second.on_call(std::chrono::steady_clock::now(), is_empty))
        t.process->cpu.traps--;
    return is_empty;
}

bool BusyPolls::is_known_empty(GuestThread& t, uint32_t nr, const CallArgs& args) {
    auto& p = *t.process;
    if (nr == SYS_timerfd_settime) timer_users_.insert(p.pid);
    // A call that its island has made shows in `told`.
    const bool is_followed = is_instant_poll(t, nr, args) && !t.told && !timer_users_.contains(p.pid);
    auto question = is_followed ? question_of(t, nr, args) : std::nullopt;
    if (!question) {
        end_spin(p);
        return false;
    }
    credits_.try_emplace(p.pid);
    auto& spin = spins_[p.pid];
    spin.shares_memory = !is_alone(p);
    if (!guests_.may_use(p, {spin.moment})) {
        spin.polls.outdate();
        spin.moment = guests_.moments().now();
    }
    return spin.polls.is_known_empty(t.tid, *question, std::chrono::steady_clock::now(), spins_.size());
}

// Through memory, it could tell others of a call for which no reply comes.
void BusyPolls::end_spin(GuestProcess& p) {
    spins_.erase(p.pid);
    if (p.alone && !p.may_share) return;
    for (auto& [pid, spin] : spins_)
        if (spin.shares_memory) spin.polls.outdate();
}

void BusyPolls::on_reply(GuestThread& t, const ReplyHead& head) {
    auto& p = *t.process;
    auto credit = credits_.find(p.pid);
    if (credit == credits_.end()) return;
    const auto now = std::chrono::steady_clock::now();
    const auto& call = t.call.current();
    credit->second.on_reply(now, head.result > 0 && is_instant_poll(t, call.nr, call.args));
    auto found = spins_.find(p.pid);
    if (found == spins_.end()) return;
    if (head.result != 0 || head.restart) return end_spin(p);
    auto& own = found->second;
    const auto moment = guests_.moments().now();
    const bool is_current = own.moment + 1 == moment || guests_.may_use(p, {own.moment});
    if (!is_current || !own.polls.on_empty_reply(t.tid, now)) return own.polls.outdate();
    own.moment = moment;
    // Any other frame ends the snapshots of those that share memory. If this one did, they would keep each other
    // asking.
    for (auto& [pid, spin] : spins_)
        if (spin.moment + 1 == moment) spin.moment = moment;
}

}  // namespace omx
