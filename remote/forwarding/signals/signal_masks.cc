// What the worker knows of its guests' masks, and which changes of them are nobody's business but the node's kernel's.
#include "remote/forwarding/signals/signal_masks.h"

#include <sys/syscall.h>

#include <algorithm>

#include "loader/os/task_status.h"
#include "protocol/base/masks.h"
#include "remote/base/debug.h"
#include "remote/forwarding/island/call_sites.h"
#include "remote/lifecycle/clone_queue.h"
#include "remote/links/home/one_way_calls.h"
#include "remote/process/records/guest_registry.h"
#include "remote/process/records/worker_setup.h"
#include "remote/process/state/island_state.h"

namespace omx {

static std::optional<uint64_t> mask_to_be(GuestThread&, const CallArgs&);
static bool handler_may_return_to(GuestProcess&, const user_regs_struct&, std::span<const MaskSite>);

// A C library, or a language's runtime, blocks every signal, its own too, while it makes a thread or a process or ends
// one, and then puts back the mask that was there. Nobody looks at pending signals or waits for one in between, so home
// needs no word of it: what comes meanwhile is pending here, and handled at the end. A mask that a program has chosen
// is told (F2).
bool hides_from_signals(const GuestThread& t) { return is_a_librarys(t.mask); }

// True: the node's kernel does this rt_sigprocmask alone.
bool mask_stays_here(GuestThread& t, const CallArgs& args) {
    if (args[3] != sizeof(uint64_t)) return false;
    auto mask = mask_to_be(t, args);
    if (!mask || (*mask != t.mask_at_home && !is_a_librarys(*mask)) || (t.mask_at_home & ~*mask)) return false;
    t.mask = *mask;
    return true;
}

// Blocking more needs no answer: the link keeps the order.
void SignalMasks::tell_mask(Thread& t) {
    bool has_more = std::exchange(t.more_signals, false);
    if (!has_more && t.mask == t.mask_at_home) return;
    t.mask_at_home = t.mask;
    weigh_gates(*t.process);
    if (!has_more && may_tell_masks(t)) return void(t.told += one_way_.tell_mask(t.tid, t.mask));
    if (t.mask_changes.is_allowed()) one_way_.tell_the_rest();
    link_.send(FrameType::mask, 0, MaskFrame{t.tid, t.mask});
}

// A thread that home has made in advance has the mask that its maker had then.
bool SignalMasks::may_tell_masks(const Thread& t) const {
    auto& p = *t.process;
    return t.mask_changes.is_allowed() && t.may_run_ahead() && p.may_tell && p.threads.size() == 1 && !p.homing && !p.frozen &&
           p.island.gates.built.empty() && clones_.last_thread_maker() == HomeTid();
}

// True: home gets this mask ahead of the thread's next call, and nobody waits for that.
bool SignalMasks::tells_mask(Thread& t, uint64_t mask) {
    auto& p = *t.process;
    if (!may_tell_masks(t) || t.more_signals || !is_alone(p)) return false;
    if ((t.mask_at_home & ~mask) && p.has_timers) return false;
    auto& quiet = t.mask_changes.quiet();
    if (!t.mask_changes.change(t.mask_at_home, mask, quiet && guests_.may_use(p, *quiet), p.knows)) return false;
    t.mask = t.mask_at_home = mask;
    t.told += one_way_.tell_mask(t.tid, mask);
    return true;
}

// True: the node's kernel makes this rt_sigprocmask now.
bool SignalMasks::tells_mask_call(Thread& t, const CallArgs& args) {
    if (args[3] != sizeof(uint64_t) || !may_tell_masks(t)) return false;
    auto mask = mask_to_be(t, args);
    return !args[1] || (mask && tells_mask(t, *mask));
}

// Home's half has made this rt_sigprocmask, and ours follows.
void SignalMasks::follow_mask(Thread& t, const CallArgs& args) {
    if (auto mask = mask_to_be(t, args)) t.mask = t.mask_at_home = *mask;
    weigh_gates(*t.process);
}

// By the arguments of an rt_sigprocmask. nullopt: it doesn't set it.
static std::optional<uint64_t> mask_to_be(GuestThread& t, const CallArgs& args) {
    uint64_t set = 0;
    GuestAddr at(args[1]);
    auto& memory = t.process->memory;
    memory.through(t.tid);
    if (at.null() || memory.read(at, std::as_writable_bytes(std::span(&set, 1))) != sizeof set) return std::nullopt;
    switch (static_cast<int>(args[0])) {
        case SIG_BLOCK: return (t.mask | set) & ~kNeverBlocked;
        case SIG_UNBLOCK: return t.mask & ~set;
        case SIG_SETMASK: return set & ~kNeverBlocked;
        default: return std::nullopt;
    }
}

// ---- gates: mask_gates.h ----
//
// A thread whose mask is the one that gates let through (`mask`) may have it or block everything, which the kernel alone knows.
// Whose mask is another one has that, and the gates are closed while he runs: so none can change it unseen.

namespace {
constexpr unsigned kThreadsToGates = 4;              // a program that makes one or two wouldn't get its money back
constexpr size_t kMostStack = 1 << 20;
}  // namespace

// After each change.
void SignalMasks::weigh_gates(Process& p) {
    auto& gates = p.island.gates;
    auto living = [&](pid_t tid) { return !guests_.thread(HomeTid(tid))->exiting; };
    auto one = std::ranges::find_if(p.threads, living);
    if (gates.built.empty() || one == p.threads.end()) return;
    uint64_t mask = guests_.thread(HomeTid(*one))->mask;
    auto has_it = [&](pid_t tid) {
        auto t = guests_.thread(HomeTid(tid));
        return t->exiting || (t->mask == mask && t->mask_at_home == mask);
    };
    // A process with a copy of this memory, or this very memory, would go through them, too.
    auto forks = clones_.forking_thread();
    auto shares = [&](auto& other) { return other.second.get() != &p && other.second->space == p.space; };
    bool open = std::ranges::all_of(p.threads, has_it) &&
                !(forks && forks->process == &p) && std::ranges::none_of(guests_.processes(), shares);
    if (open == gates.open && (!open || mask == gates.mask)) return;
    struct { uint64_t mask, open; } told{mask, open};
    p.memory.through(HomeTid(*one));
    if (write_object(p.memory, OMX_ISLAND_DATA + offsetof(omx_island_data, gate_mask), told)) gates.open = open, gates.mask = mask;
}

void note_first_call(GuestThread& t) {
    auto& gates = t.process->island.gates;
    gates.makers.insert(std::exchange(t.made_by, 0));
    gates.first.insert(t.call_site);
    gates.threads++;
}

// It has been let make an rt_sigprocmask that stays here.
void SignalMasks::note_mask_call(Thread& t) {
    auto& p = *t.process;
    auto& gates = p.island.gates;
    weigh_gates(p);
    if (!p.island.is_mapped || gates.never || is_on_island(t.call_site) || gates.first.contains(t.call_site)) return;
    if (p.lender.value) return;                          // its parent's memory, and its parent wouldn't know of them
    gates.seen.insert(t.call_site);
    if (gates.threads < (setup_.lanes == "always" ? 1 : kThreadsToGates) || guests_.living(p) != 1) return;
    t.builds_gates = true;
    interrupt(t);
}

// Its thread stands behind such a call, in a stop; nothing else runs there.
void SignalMasks::build_gates(Thread& t) {
    auto& p = *t.process;
    auto& gates = p.island.gates;
    user_regs_struct regs;
    if (guests_.living(p) != 1 || !tracee::registers(t.tid, regs) || regs.rip != t.call_site) return;
    p.memory.through(t.tid);
    std::vector<MaskSite> sites;
    for (uint64_t behind : std::exchange(gates.seen, {})) {
        GuestAddr start((behind - std::min(behind, kSiteSurroundings)) & ~uint64_t{4095});
        Bytes code(2 * kSiteSurroundings);
        code.resize(p.memory.read(start, code));
        if (auto site = mask_site(View(code), start, GuestAddr(behind)); site && !gates.first.contains(behind)) sites.push_back(std::move(*site));
    }
    gates.never = sites.empty() || gates.built.size() + sites.size() > OMX_GATES_MOST || handler_may_return_to(p, regs, sites);
    if (gates.never) return;
    for (auto& site : sites) {
        auto index = static_cast<unsigned>(gates.built.size());
        if (!p.memory.write_forced(gate_address(index), View(gate(index, site))) ||
            !p.memory.write_forced(fall_address(index), View(gate_fall(index, site))) ||
            !p.memory.write_forced(site.start, View(gate_jump(index))))
            break;
        OMX_DEBUG("{}: rt_sigprocmask at {:#x} has a gate", p.pid.value, site.start.value);
        gates.built.push_back(std::move(site));
    }
    weigh_gates(p);
}

// One that has interrupted it in the middle of what is to be rewritten. Its frame is on the stack that it uses now, or above.
static bool handler_may_return_to(GuestProcess& p, const user_regs_struct& regs, std::span<const MaskSite> sites) {
    if (TaskStatus(HomeTid(p.pid.value)).mask("SigCgt") == 0) return false;
    std::vector<uint64_t> stack(kMostStack / sizeof(uint64_t));
    auto bytes = p.memory.read(GuestAddr(regs.rsp & ~uint64_t{7}), std::as_writable_bytes(std::span(stack)));
    if (bytes == kMostStack) return true;                // there is more of it
    stack.resize(bytes / sizeof(uint64_t));
    return std::ranges::any_of(stack, [&](uint64_t word) {
        return std::ranges::any_of(sites, [&](auto& site) { return site.middle(word); });
    });
}

// Whoever stands in one does so in his own code then.
void put_gates_back(GuestProcess& p) {
    auto& gates = p.island.gates;
    for (unsigned i = 0; i < gates.built.size(); i++) {
        auto& site = gates.built[i];
        p.memory.write_forced(site.start, View(site.original));
        for (pid_t tid : p.threads) {
            user_regs_struct regs;
            if (!tracee::registers(HomeTid(tid), regs)) continue;
            auto at = site.middle(regs.rip) ? AtGate::before : at_gate(i, regs.rip);      // the jump is two instructions
            if (!at) continue;
            regs.rip = (*at == AtGate::before ? site.start : site.end()).value;
            tracee::set_registers(HomeTid(tid), regs);
        }
    }
    gates = {};
}

void SignalMasks::join(GuestRegistry& registry) {
    registry.add({
        .quiesce = [this](Process& p, const MigrationState&) {
            for (pid_t tid : p.threads) guests_.thread(HomeTid(tid))->mask_changes = {};
            return Status();
        },
        .forget = [](Process& p, ProgramEnd) { p.handlers.clear(); }});
}

}  // namespace omx
