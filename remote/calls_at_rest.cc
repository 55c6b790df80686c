// Calls that a thread makes for the worker while its process stands still, to tell or to set what only it can.
#include "loader/tracing/next_stop.h"
#include "loader/image/protection_keys.h"
#include "loader/restore/restore.h"
#include "remote/worker.h"
#include <csignal>

namespace omx {

// Makes a thread at rest make a call that its filter lets through, here and now: nothing else of its process goes on. It
// doesn't go on from there afterwards, its registers have been taken before.
std::optional<int64_t> Worker::make_call(Thread& t, uint64_t instruction, uint64_t nr, const CallArgs& args) {
    user_regs_struct regs;
    if (!tracee::registers(t.tid, regs) || !tracee::set_signal_mask(t.tid, tracee::kAllButTrap))
        return std::nullopt;
    regs.rip = instruction, regs.rax = nr, regs.orig_rax = ~uint64_t{0};
    regs.rdi = args[0], regs.rsi = args[1], regs.rdx = args[2], regs.r10 = args[3];
    if (!tracee::set_registers(t.tid, regs)) return std::nullopt;
    // An interrupt that was still pending stops it once more before the instruction.
    for (int tries = 0; tries < 4; tries++) {
        if (!tracee::request(PTRACE_SINGLESTEP, t.tid) || !take_stop(t.tid) || !tracee::registers(t.tid, regs)) return std::nullopt;
        if (regs.rip == instruction + 2) return static_cast<int64_t>(regs.rax);
    }
    return std::nullopt;
}

// Several in one go (ListedCall). The bits of all their results together: negative if one has failed. nullopt: the thread has ended.
std::optional<int64_t> Worker::make_calls(Thread& t, uint64_t list, size_t count) {
    user_regs_struct regs;
    if (!tracee::registers(t.tid, regs) || !tracee::set_signal_mask(t.tid, tracee::kAllButTrap)) return std::nullopt;
    regs.rip = t.process->system_call + kListedCalls, regs.orig_rax = ~uint64_t{0};
    regs.r12 = list, regs.r13 = count, regs.r14 = 0;
    if (!tracee::set_registers(t.tid, regs)) return std::nullopt;
    for (int tries = 0; tries < 4; tries++) {                         // as above
        auto status = tracee::request(PTRACE_CONT, t.tid) ? take_stop(t.tid) : std::nullopt;
        if (!status || !tracee::registers(t.tid, regs)) return std::nullopt;
        if (*status >> 8 == SIGTRAP && regs.r13 == 0) return static_cast<int64_t>(regs.r14);
    }
    return std::nullopt;
}

// Hardly anybody has a key, which one stop tells. Else each takes one.
uint16_t Worker::ask_for_keys(Thread& t) {
    auto& p = *t.process;
    std::vector<ListedCall> list;
    for (auto [nr, a] : asking_for_keys()) list.push_back({nr, {a[0], a[1], a[2], a[3]}});
    if (list.empty()) return 0;
    bool listed = p.memory.write_forced(GuestAddr(p.scratch), std::as_bytes(std::span(list)));
    if (listed && make_calls(t, p.scratch, list.size()) == -EINVAL) return 0;
    std::vector<int64_t> results;
    for (auto [nr, a] : asking_for_keys()) results.push_back(make_call(t, p.system_call, nr, {a[0], a[1], a[2], a[3]}).value_or(0));
    return keys_told(results);
}

}  // namespace omx
