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
#include "loader/restore/restore.h"
#include "loader/tracing/next_stop.h"
#include "protocol/base/kernel_abi.h"
#include "protocol/syscalls/judges.h"
#include "remote/base/debug.h"
#include "remote/base/node_log.h"
#include "remote/checkpoints/families/families.h"
#include "remote/files/mappings/guest_mappings.h"
#include "remote/forwarding/signals/signal_delivery.h"
#include "remote/forwarding/signals/signal_masks.h"
#include "remote/forwarding/time/timekeeper.h"
#include "remote/lifecycle/restorer.h"
#include "remote/links/home/home_session.h"
#include "remote/process/records/arrivals.h"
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
    std::erase_if(expected_early_, [&](auto& early) { return early.pid == pid; });
}

void MigrationDestination::on_arrival(const ArrivalFrame& frame) {
    OMX_DEBUG("{}: arrives, image of {} bytes", frame.pid.value, frame.image.size());
    if (auto p = guests_.process(frame.pid); p && p->killed && p->image_error) return;     // home is about to hear of that
    if (restorer_.restore_of(frame.pid) || restorer_.is_here(frame.pid))
        return session_.link_ended({fmt::format("home sent {}, which is here", frame.pid.value), EPROTO});
    auto restore = std::make_unique<Restore>();
    restore->pid = frame.pid, restore->tid = HomeTid(frame.pid.value), restore->serial = restorer_.new_serial();
    restore->arrives = true, restore->monotonic = frame.monotonic;
    restore->body.assign(frame.image.begin(), frame.image.end());
    restore->in_place = frame.in_place;
    if (!frame.in_place.empty() && !has_rooms_for(frame.pid, frame.in_place)) return refuse_awaited(frame.pid);
    for (auto& [key, grant] : frame.shared)
        if (auto file = shared_copies_.take(key, grant); !file) return restorer_.image_failed(frame.pid, file.error().what);
    restorer_.take_in(std::move(restore));
}

void MigrationDestination::on_pages(const PagesFrame& pages) {
    auto p = guests_.process(pages.pid);
    if (!p || p->killed || !p->arrival || p->landing) return;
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
    auto& threads = p.arrival->threads;
    if (threads.size() > 1)
        if (auto made = make_threads(leader, std::span(threads).subspan(1)); !made)
            return restorer_.image_failed(p.pid, made.error().what);
    if (!write_thread(leader.tid, threads.front())) return restorer_.image_failed(p.pid, "its registers can't be set on this node");
    for (auto& s : threads)
        if (s.rseq && p.folds_cpus) keep_rseq_unregistered(*guests_.thread(s.tid), {s.rseq, s.rseq_size, s.rseq_signature});
    be_first_to_die(p.pid, false);
    p.arrival->is_complete = true;
    OMX_DEBUG("{}: is here, with {} threads", p.pid.value, threads.size());
    link_.send(FrameType::image_done, 0, ImageDone{p.pid, ""});
}

namespace {

// Until the filter holds it at a call.
bool run_to_held_call(HomeTid tid) {
    std::optional<int> status = 0;
    while (status && *status >> 16 != PTRACE_EVENT_SECCOMP) status = tracee::request(PTRACE_CONT, tid) ? take_stop(tid) : std::nullopt;
    return status.has_value();
}

}  // namespace

// There may be thousands, and each stop of a thread costs two switches of the CPU. So the main one stops once for each:
// where its filter holds the clone. Behind it the landing code calls rt_sigreturn, which is held, too, and becomes the next
// clone. That the new ones are traced CLONE_PTRACE says, without an event.
Status MigrationDestination::make_threads(Thread& leader, std::span<const ThreadState> threads) {
    auto gone = [] { return fail("its main thread has ended"); };
    user_regs_struct regs;
    if (!tracee::registers(leader.tid, regs) || !tracee::set_signal_mask(leader.tid, ~uint64_t{0})) return gone();
    regs.rip = leader.process->system_call, regs.rax = SYS_rt_sigreturn, regs.orig_rax = ~uint64_t{0};
    bool held = tracee::set_registers(leader.tid, regs) &&
                tracee::request(PTRACE_SETOPTIONS, leader.tid, 0, tracee::kGuestOptions & ~PTRACE_O_TRACECLONE) &&
                run_to_held_call(leader.tid);
    if (!held) return gone();
    for (auto& s : threads) OMX_TRY(make_thread(leader, s));
    bool out = leave_call(leader) && tracee::request(PTRACE_SETOPTIONS, leader.tid, 0, tracee::kGuestOptions);
    return out ? Status{} : gone();
}

// A thread's registers are to be set at a stop outside of any call.
bool leave_call(GuestThread& t) {
    user_regs_struct regs;
    if (!tracee::registers(t.tid, regs)) return false;
    regs.orig_rax = ~uint64_t{0};
    return tracee::set_registers(t.tid, regs) && tracee::interrupt(t.tid) && tracee::request(PTRACE_CONT, t.tid) && take_stop(t.tid);
}

Status MigrationDestination::make_thread(Thread& leader, const ThreadState& s) {
    constexpr uint64_t flags = CLONE_VM | CLONE_FS | CLONE_FILES | CLONE_SIGHAND | CLONE_THREAD | CLONE_SYSVSEM |
                               CLONE_SETTLS | CLONE_PTRACE;
    auto& p = *leader.process;
    if (guests_.thread(s.tid)) return fail(fmt::format("the number {} is taken on this node", s.tid.value));
    NewIds ids{s.tid.value, p.container.here.get()};
    if (p.container) ids.inner = p.arrival->inner_tids.at(static_cast<size_t>(&s - p.arrival->threads.data()));
    families_.vacate(ids);
    OMX_TRY(ids.choose(setup_.ns_last_pid.get()));
    user_regs_struct regs{};
    bool made = tracee::registers(leader.tid, regs);
    regs.rip = p.system_call + 2, regs.orig_rax = SYS_clone;
    regs.rdi = flags | (s.clear_child_tid ? CLONE_CHILD_CLEARTID : 0);
    regs.rsi = regs.rdx = 0, regs.r10 = s.clear_child_tid, regs.r8 = s.regs.fs_base;
    made = made && tracee::set_registers(leader.tid, regs) && run_to_held_call(leader.tid) && take_stop(s.tid) &&
           tracee::request(PTRACE_SETOPTIONS, s.tid, 0, tracee::kGuestOptions);
    if (!made) return fail(fmt::format("this node can't make a thread with the number {}", s.tid.value));
    auto& t = guests_.add_thread(p, s.tid, ids.inner);
    t.mask = t.mask_at_home = s.blocked;
    setup_.scheduling->apply(t.tid, s.scheduling, p.folds_cpus);
    return set_up_thread(t, s);
}

bool write_scratch(GuestProcess& p, View data) {
    auto& memory = p.arrival->written;             // to open it takes as long as the calls that it is for
    if (!memory) memory.reset(open(fmt::format("/proc/{}/mem", p.pid.value).c_str(), O_WRONLY | O_CLOEXEC));
    return pwrite(memory.get(), data.data(), data.size(), static_cast<off_t>(p.scratch)) == std::ssize(data);
}

// What only the thread itself can tell the kernel, then what a tracer can.
static Status set_up_thread(GuestThread& t, const ThreadState& s) {
    auto& p = *t.process;
    struct {
        stack_t stack{};
        std::array<ListedCall, 3> calls;
    } data;
    size_t count = 0;
    data.stack.ss_sp = reinterpret_cast<void*>(s.altstack_sp), data.stack.ss_size = s.altstack_size,
    data.stack.ss_flags = s.altstack_flags;
    if (s.altstack_size) data.calls[count++] = {SYS_sigaltstack, {p.scratch, 0}};
    if (s.robust_list) data.calls[count++] = {SYS_set_robust_list, {s.robust_list, s.robust_list_size}};
    if (s.rseq && !p.folds_cpus) data.calls[count++] = {SYS_rseq, {s.rseq, s.rseq_size, 0, s.rseq_signature | kOurOwnRseq}};
    // sigaltstack fails for a thread that is on its signal stack, as its handler or the thread that has made it may be.
    if (user_regs_struct regs{}; s.altstack_size && tracee::registers(t.tid, regs)) regs.rsp = 0, tracee::set_registers(t.tid, regs);
    bool fine = count == 0 || (write_scratch(p, std::as_bytes(std::span(&data, 1))) &&
                               make_calls(t, p.scratch + offsetof(decltype(data), calls), count) >= 0);
    if (!fine || !write_thread(t.tid, s)) return fail(fmt::format("thread {} can't be set up here", t.tid.value));
    return {};
}

void MigrationDestination::on_go_on(const KillFrame& frame) {
    auto p = guests_.process(frame.pid);
    if (!p || p->killed || !p->arrival) return;
    auto arrival = std::move(p->arrival);
    p->route = {};
    OMX_DEBUG("{}: goes on", p->pid.value);
    if (!setup_.owner.empty()) node_log(fmt::format("process {} of {} arrives", p->pid.value, setup_.owner));
    mappings_.look_at_shared();
    timekeeper_.take_up_cpu_timers(*p, arrival->cpu_timers);
    std::vector<Thread*> awake;
    for (auto& s : arrival->threads) {
        auto t = guests_.thread(s.tid);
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

// Likewise where it is asked home before it has made the call again.
void put_into_call(const GuestThread& t, user_regs_struct& r) {
    siginfo_t none{};
    auto child = [&](auto& s) { return waits_for_child(static_cast<uint32_t>(t.made_again.nr), call_arguments(r), s.info); };
    bool returns = std::ranges::any_of(t.undelivered, child) || std::ranges::any_of(t.process->signals, child);
    if (!returns) ends_what_it_met(t, r, none);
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
    if (!tracee::set_registers(t.tid, regs)) return false;
    for (std::optional<int> status = 0; *status >> 8 != (SIGTRAP | 0x80);)         // an interrupt may come first
        if (!tracee::request(PTRACE_SYSCALL, t.tid) || !(status = take_stop(t.tid))) return false;
    t.lent_moment = std::move(lent);
    auto& r = s.regs;
    t.sleep = {r.rip + 2,
               {r.rdi, r.rsi, r.rdx, r.r10, r.r8, r.r9},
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
    s.regs.rax = std::exchange(s.regs.orig_rax, ~uint64_t{0});
    s.regs.rip -= 2;
    return sleeps_on(t, s, clocks_.monotonic());
}

void MigrationDestination::join(GuestRegistry& registry) {
    registry.add({.forget = [this](Process& p, ProgramEnd end) {
        if (end == ProgramEnd::exit && p.rooms) p.rooms->refuse();
        if (end == ProgramEnd::exit) families_.forget(p.pid);
    }});
}

}  // namespace omx
