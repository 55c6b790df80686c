// The way here of a process that has been running at home (supervisor/migration/to_node/outgoing_migration.cc is home's half).
//
//   expect      home says which files it maps: they are fetched, and its process here is made, while it still runs there.
//   expected    home is told, and stops it; or sends what big memory it has first, and stops it then.
//   arrival     its image. A stub is built up to it as to a new program's; its main thread comes to stand in front of
//               its own next instruction.
//   ready       home is told, and sends the contents of its memory.
//   image_done  they are here, and so are its other threads: the main one has made them, with their numbers from home.
//   go_on       its process at home is a deputy now. Until then it was whole there, and could have stayed.
#include "remote/migration/migration_destination.h"

#include <fcntl.h>
#include <linux/futex.h>
#include <sched.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>

#include "loader/image/thread_state.h"
#include "loader/os/task_status.h"
#include "loader/tracing/next_stop.h"
#include "loader/tracing/thread_steps.h"
#include "protocol/base/kernel_abi.h"
#include "protocol/syscalls/judges.h"
#include "remote/base/debug.h"
#include "remote/base/node_log.h"
#include "remote/checkpoints/families/families.h"
#include "remote/checkpoints/pages/checkpoint_source.h"
#include "remote/files/mappings/guest_mappings.h"
#include "remote/forwarding/signals/signal_delivery.h"
#include "remote/forwarding/signals/signal_masks.h"
#include "remote/forwarding/time/timekeeper.h"
#include "remote/lifecycle/restorer.h"
#include "remote/links/home/home_session.h"
#include "remote/process/records/arrivals.h"
#include "remote/process/records/guest_calls.h"
#include "remote/process/records/guest_injector.h"
#include "remote/process/records/guest_registry.h"
#include "remote/process/records/worker_setup.h"

namespace omx {

using namespace std::chrono;

void be_first_to_die(HomePid pid, bool is_first) {
    std::string_view score = is_first ? "1000" : "900";
    UniqueFd its(open(fmt::format("/proc/{}/oom_score_adj", pid.value).c_str(), O_WRONLY | O_CLOEXEC));
    if (write(its.get(), score.data(), score.size()) < 0) { OMX_DEBUG("{}: its oom_score_adj can't be set", pid.value); }
}

static Status set_up_thread(GuestThread&, const ThreadState&);

// What can't be fetched is asked for once more by its image, which says so then.
void MigrationDestination::on_expect(const ExpectFrame& frame) {
    if (!clocks_.may_settle() || (frame.family && !restorer_.make_room_for(frame.pid, frame.inner))) return expected_early_.push_back(frame);
    auto missing = std::make_shared<size_t>(frame.files.size() + 2);
    auto one_more = [this, missing, pid = frame.pid] {
        if (--*missing == 1) families_.on_files_present(pid);
        if (*missing > 0) return;
        link_.send(FrameType::expected, 0, ExpectedFrame{pid, has_rooms_for(pid, {}), !setup_.precopy});
    };
    for (auto& file : frame.files) contents_.want(file, [one_more](auto) { one_more(); });
    one_more();
    restorer_.make_room_for(frame.pid, frame.inner);
    auto p = guests_.process(frame.pid);
    bool can_have_rooms = setup_.rooms && !frame.rooms.empty() && p && p->awaited && !p->rooms;
    if (!can_have_rooms) {
        if (p && p->rooms) {                   // those were others, of a journey that was called off
            p->rooms->stop_preparing();
            p->rooms->refuse();
        }
        return one_more();
    }
    p->rooms = std::make_unique<ArrivingRooms>(frame, bool(frame.family), [one_more](bool) { one_more(); });
    if (frame.family) families_.expect(*p, frame.family);
    if (*missing == 1) families_.on_files_present(p->pid);
    if (p->wants_plan && !frame.family) gives_rooms(*p, *p->wants_plan, true);
}

void MigrationDestination::take_early_expects() {
    for (auto& early : std::exchange(expected_early_, {})) on_expect(early);
}

void MigrationDestination::forget_early_expect(HomePid pid) {
    for (const auto& early : expected_early_) {
        if (early.pid != pid) continue;
        for (const auto& file : early.files) contents_.not_wanted(file);
    }
    std::erase_if(expected_early_, [&](auto& early) { return early.pid == pid; });
}

void MigrationDestination::on_arrival(const ArrivalFrame& frame) {
    if (auto p = guests_.process(frame.pid); p && p->killed && p->image_error)
        return restorer_.decline_files(frame.image);  // Home is about to hear of that error.
    if (restorer_.restore_of(frame.pid) || restorer_.is_here(frame.pid))
        return session_.link_ended({fmt::format("home sent {}, which is here", frame.pid.value), EPROTO});
    auto restore = std::make_unique<Restore>();
    restore->pid = frame.pid, restore->tid = HomeTid(frame.pid.value), restore->serial = restorer_.new_serial();
    restore->arrives = true, restore->monotonic = frame.monotonic;
    restore->body.assign(frame.image.begin(), frame.image.end());
    restore->in_place = frame.in_place;
    if (!frame.in_place.empty() && !has_rooms_for(frame.pid, frame.in_place)) {
        restorer_.decline_files(frame.image);
        return refuse_awaited(frame.pid);
    }
    for (auto& [key, grant] : frame.shared) {
        auto file = shared_copies_.take(key, grant);
        if (file) continue;
        restorer_.decline_files(frame.image);
        return restorer_.image_failed(frame.pid, file.error().what);
    }
    restorer_.take_in(std::move(restore));
}

void MigrationDestination::on_pages(const PagesFrame& pages) {
    auto p = guests_.process(pages.pid);
    if (!p || p->killed || !p->arrival) return;
    p->memory.through(HomeTid(p->pid.value));
    if (!pages.data.empty() && !fill(*p, pages.address, pages.data))
        return restorer_.image_failed(p->pid, fmt::format("its memory at {:x} can't be written", pages.address));
    if (!pages.last) return;
    restorer_.queue_for_ids(p->pid);        // numbers are chosen for one clone at a time
    restorer_.start_waiting_stubs();
}

// Some of it may be shared, or its own in a big file that it has mapped.
bool fill(GuestProcess& p, uint64_t address, View data) {
    auto own = [&](uint64_t at, View pages) { return p.memory.fill(GuestAddr(at), pages); };
    auto of_file = [&](const LazyRegion&, uint64_t at, View pages) { return p.space->put(at, pages); };
    return fill_parts(p.arrival->shared, address, data, write_shared, [&](uint64_t at, View rest) {
        return fill_parts(p.arrival->lazy, at, rest, of_file, own);
    });
}

void MigrationDestination::make_threads(Process& p) {
    auto& leader = *guests_.thread(HomeTid(p.pid.value));
    checkpoints_.on_arrival(leader);
    auto& threads = p.arrival->threads;
    for (auto& s : std::span(threads).subspan(1))
        if (auto made = make_thread(leader, s); !made) return restorer_.image_failed(p.pid, made.error().what);
    if (!write_thread(leader.tid, threads.front())) return restorer_.image_failed(p.pid, "its registers can't be set on this node");
    for (auto& s : threads)
        if (s.rseq && p.folds_cpus) keep_rseq_unregistered(*guests_.thread(s.tid), {s.rseq, s.rseq_size, s.rseq_signature});
    // A sleep without a deadline would begin again. These are only reserved, until the process goes on.
    for (const auto& s : threads) {
        if (!s.sleep_ns) continue;
        auto& deadline = guests_.thread(s.tid)->lent_moment;
        deadline = clocks_.lend({});
        if (!deadline) return restorer_.image_failed(p.pid, std::string(kTooManyTimedWaits));
    }
    be_first_to_die(p.pid, false);
    p.arrival->is_complete = true;
    link_.send(FrameType::image_done, 0, ImageDone{p.pid, ""});
}

// A thread's registers are to be set at a stop outside of any call.
bool leave_call(GuestThread& t) {
    user_regs_struct regs;
    if (!tracee::registers(t.tid, regs)) return false;
    regs.orig_rax = ~uint64_t{0};
    return tracee::set_registers(t.tid, regs) && guest_runner().stop_where_calls_restart(t.tid);
}

Status MigrationDestination::make_thread(Thread& leader, const ThreadState& s) {
    constexpr uint64_t flags = CLONE_VM | CLONE_FS | CLONE_FILES | CLONE_SIGHAND | CLONE_THREAD | CLONE_SYSVSEM;
    auto& p = *leader.process;
    if (guests_.thread(s.tid)) return fail(fmt::format("the number {} is taken on this node", s.tid.value));
    NewIds ids{s.tid.value, p.container.here.get()};
    if (p.container) ids.inner = p.arrival->inner_tids.at(static_cast<size_t>(&s - p.arrival->threads.data()));
    families_.vacate(ids);
    OMX_TRY(ids.choose(setup_.ns_last_pid.get()));
    bool made = inject_clone(leader, {flags}) == s.tid && take_stop(s.tid);
    if (!made) return fail(fmt::format("this node can't make a thread with the number {}", s.tid.value));
    auto& t = guests_.add_thread(p, s.tid, ids.inner);
    t.mask = t.mask_at_home = s.blocked;
    follow_scheduling(t, *setup_.scheduling, s.scheduling);
    return set_up_thread(t, s);
}

// What only the thread itself can tell the kernel, then what a tracer can.
static Status set_up_thread(GuestThread& t, const ThreadState& s) {
    auto& p = *t.process;
    const auto stack = alternate_stack_of(s);
    auto calls = restoring_thread(s, p.scratch);
    std::erase_if(calls, [&](auto& call) { return (call.nr == SYS_sigaltstack && !s.altstack_size) || (call.nr == SYS_rseq && p.folds_cpus); });
    for (auto& call : calls)
        if (call.nr == SYS_rseq) call.args[3] |= kOurOwnRseq;
    // sigaltstack fails for a thread that is on its signal stack, as its handler or the thread that has made it may be.
    if (user_regs_struct regs{}; s.altstack_size && tracee::registers(t.tid, regs)) regs.rsp = 0, tracee::set_registers(t.tid, regs);
    p.memory.through(t.tid);
    bool fine = !s.altstack_size || p.memory.write_forced(GuestAddr(p.scratch), object_bytes(stack));
    auto thread = injector_for(t.tid, p);
    thread.call_all(calls);
    if (!fine || !thread.status() || !write_thread(t.tid, s)) return fail(fmt::format("thread {} can't be set up here", t.tid.value));
    return {};
}

void MigrationDestination::on_go_on(const KillFrame& frame) {
    auto p = guests_.process(frame.pid);
    if (!p || p->killed || !p->arrival) return;
    auto arrival = std::move(p->arrival);
    p->route = {};
    if (!setup_.owner.empty()) node_log(fmt::format("process {} of {} arrives", p->pid.value, setup_.owner));
    mappings_.look_at_shared();
    timekeeper_.take_up_cpu_timers(*p, arrival->cpu_timers);
    std::vector<Thread*> awake;
    for (auto& s : arrival->threads) {
        auto t = guests_.thread(s.tid);
        if (t) t->lent_moment.reset();
        if (!t || sleeps_on(*t, s, arrival->monotonic)) continue;
        t->made_again = {s.regs.rip, s.regs.rax, s.interrupted};
        t->more_signals = s.more_signals;
        awake.push_back(t);
    }
    for (auto& signal : arrival->signals) signals_.on_signal(signal);       // they end a sleep, and come before anything else
    for (auto t : awake)
        if (!t->more_signals || t->has_signal_to_take() || !masks_.asks_for_next_signal(*t)) injector_.resume(*t);
}

// A signal that has come on its way, or comes before the call is made again here, would run its handler in front of that
// and end nothing. Natively the thread would have been in its call: it is put back there.
bool ends_what_it_met(const GuestThread& t, user_regs_struct& r, const siginfo_t& met) {
    auto& at = t.made_again;
    bool there = at.interrupted && r.rip == at.rip && r.rax == at.nr && static_cast<int64_t>(r.orig_rax) < 0;
    if (!there || waits_for_child(static_cast<uint32_t>(at.nr), call_arguments(r), met)) return false;
    r.rip += 2, r.orig_rax = at.nr, r.rax = static_cast<uint64_t>(-int64_t{at.interrupted});
    return true;
}

// Likewise where it is asked home before it has made the call again, or before home has begun that.
void put_into_call(const GuestThread& t, user_regs_struct& r) {
    siginfo_t none{};
    auto child = [&](auto& s) { return waits_for_child(static_cast<uint32_t>(t.made_again.nr), call_arguments(r), s.info); };
    bool returns = std::ranges::any_of(t.undelivered, child) || std::ranges::any_of(t.process->signals, child);
    if (returns || ends_what_it_met(t, r, none)) return;
    const auto& at = t.made_again;
    bool has_left_it = r.orig_rax == at.nr && r.rip == at.rip + 2 && static_cast<int64_t>(r.rax) == -abi::kErestartNoIntr;
    if (at.interrupted && has_left_it) r.rax = static_cast<uint64_t>(-int64_t{at.interrupted});
}

// It stands in front of a relative sleep of which so much was left at that moment: in its place it sleeps until the
// moment at which that ends, by a call whose arguments are put back at its end, as for every such wait
// (timekeeper.cc).
bool MigrationDestination::sleeps_on(Thread& t, const ThreadState& s, int64_t since) {
    if (!s.sleep_ns || !t.process->clocks) return false;
    if (s.regs.rax == SYS_futex && t.process->memory.remote_offset(s.regs.rdi)) return false;
    auto until = since + static_cast<int64_t>(s.sleep_ns);
    auto lent = clocks_.lend({until / kSecondNs, until % kSecondNs});
    auto regs = s.regs;
    if (!lent) return false;
    t.at_stop = s.regs;
    t.at_stop.orig_rax = s.regs.rax;
    bool is_futex = regs.rax == SYS_futex;
    if (is_futex) {
        regs.rsi = (regs.rsi & FUTEX_PRIVATE_FLAG) | FUTEX_WAIT_BITSET;
        regs.r10 = t.process->clocks + lent->offset(), regs.r9 = FUTEX_BITSET_MATCH_ANY;
    } else {
        regs.rax = SYS_clock_nanosleep, regs.rdi = CLOCK_MONOTONIC, regs.rsi = TIMER_ABSTIME;
        regs.rdx = t.process->clocks + lent->offset(), regs.r10 = 0;
    }
    if (!tracee::set_registers(t.tid, regs) || !guest_runner().reach_call_stop(t.tid)) return false;
    t.lent_moment = std::move(lent);
    auto& r = s.regs;
    t.sleep = {r.rip + 2,
               call_arguments(r),
               steady_clock::now() + nanoseconds(until - clocks_.monotonic()),
               s.sleep_rest,
               true,
               is_futex};
    injector_.resume(t, {PTRACE_SYSCALL, 0});
    return true;
}

// At the end of such a sleep, its arguments put back. Who goes home is told there what is left; a handler ends it; and
// if it was nothing, it sleeps on. True: that has been seen to.
bool MigrationDestination::sleep_broken_off(Thread& t, user_regs_struct& regs) {
    if (!t.sleep || !t.sleep->from_home || call_arguments(regs) != t.sleep->args) return false;
    if (static_cast<int64_t>(regs.rax) != -(t.sleep->is_futex ? abi::kErestartBlock : abi::kErestartNoHand)) return false;
    if (t.process->homing) {
        regs.rax = static_cast<uint64_t>(-int64_t{abi::kErestartBlock});
        return false;
    }
    ThreadState s{.tid = t.tid, .regs = regs};
    auto left = std::max(nanoseconds(1), duration_cast<nanoseconds>(t.sleep->until - steady_clock::now())).count();
    s.sleep_ns = static_cast<uint64_t>(left), s.sleep_rest = t.sleep->rest;
    if (TaskStatus status(t.tid); status.pending() & ~status.mask("SigBlk")) {
        timespec rest{left / kSecondNs, left % kSecondNs};
        t.process->memory.through(t.tid);
        if (s.sleep_rest) t.process->memory.write(GuestAddr(s.sleep_rest), std::as_bytes(std::span(&rest, 1)));
        return false;
    }
    rewind_call(s.regs);
    return sleeps_on(t, s, clocks_.monotonic());
}

void MigrationDestination::join(GuestRegistry& registry) {
    registry.add({.forget = [this](Process& p, ProgramEnd end) {
        if (end == ProgramEnd::exit && p.rooms) p.rooms->refuse();
        if (end == ProgramEnd::exit) families_.forget(p.pid);
    }});
}

}  // namespace omx
