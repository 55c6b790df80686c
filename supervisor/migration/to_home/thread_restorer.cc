// The threads of a process that has come home: each leaves the blob for its own registers, one that is in a call when
// that is over. What only a thread itself can set is set by operations in its slot, the rest at the stop behind them.
#include "supervisor/migration/to_home/thread_restorer.h"

#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <bit>
#include <csignal>

#include "loader/image/thread_state.h"
#include "loader/tracing/thread_steps.h"
#include "protocol/base/masks.h"
#include "remote/process/records/guest_process_memory.h"
#include "supervisor/base/os/home_clocks.h"
#include "supervisor/files/delegation/stream_output.h"
#include "supervisor/migration/to_home/descriptor_inbox.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/rest_frame.h"
#include "supervisor/links/control/migration_requests.h"
#include "supervisor/lifecycle/detach/detacher.h"
#include "supervisor/migration/to_home/incoming_migration.h"
#include "supervisor/files/mappings/file_recalls.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/forwarding/signals/home_threads.h"
#include "supervisor/forwarding/signals/signal_router.h"
#include "supervisor/forwarding/syscalls/left_calls.h"
#include "supervisor/forwarding/syscalls/syscall_server.h"

namespace omx {

using namespace std::chrono;

namespace {
constexpr size_t kSignalsPerPost = 16;
constexpr std::pair<uint64_t, uint64_t> kDeputyAreas[] = {
    {OMX_BIG_BASE, OMX_BIG_SPAN}, {OMX_SLOTS_BASE, OMX_SLOTS_SPAN + OMX_WINDOW_SPAN}, {OMX_BLOB_BASE, OMX_BLOB_BYTES}};
using Ops = std::vector<SlotOp>;

// Of a process that has closed itself again: by what was opened before.
class OpenedMemory : public GuestMemory {
public:
    explicit OpenedMemory(int fd) : fd_(fd) {}
    size_t read(GuestAddr from, std::span<std::byte> out) override {
        return moved(pread(fd_, out.data(), out.size(), static_cast<off_t>(from.value)));
    }
    size_t write(GuestAddr to, View in) override {
        return moved(pwrite(fd_, in.data(), in.size(), static_cast<off_t>(to.value)));
    }
    size_t writable(GuestAddr, size_t bytes) override { return bytes; }

private:
    static size_t moved(ssize_t n) { return n > 0 ? static_cast<size_t>(n) : 0; }
    int fd_;
};

// The memory of a process that has come home, for what its calls still bring.
std::unique_ptr<GuestMemory> memory_of(const DeputyThread& t) {
    if (auto& opened = t.process->homecoming->memory) return std::make_unique<OpenedMemory>(opened.get());
    auto memory = std::make_unique<ProcessMemory>();
    memory->through(t.tid);
    return memory;
}
}  // namespace

static void finish_call_at_home(DeputyThread&, ThreadState&);

// A deputy thread of such a process has done what it was posted: a call that goes on here while its thread is on the
// way, or operations of ours.
void ThreadRestorer::collect_at_home(Thread& t) {
    auto& p = *t.process;
    auto& h = *p.homecoming;
    if (t.call.is_given_back()) return p.state.ask(Next::finish_clone, t.tid);
    bool ours = !t.call.has_guest_call();
    bool half_done = t.call.active()->written && h.state.phase() == MigrationPhase::resuming;
    if (ours) t.call.end_errand();
    else keep_result(t);
    if (half_done) {                           // It stands behind the call like a thread that was woken in it: see leave_blob.
        auto& s = *h.state_of(t.tid);
        auto nr = s.regs.orig_rax;
        finish_call_at_home(t, s);
        s.regs.orig_rax = nr;
    }
    if (h.state.phase() == MigrationPhase::resuming) return go_back(t);
    if (h.state.phase() == MigrationPhase::dumping) return p.state.ask(Next::continue_migration);
    if (ours && t.tid == h.lead) follow_temporary_descriptors(p);
    if (h.state.phase() == MigrationPhase::aborting) return incoming_.stay_there(p);
    if (!ours || t.tid != h.lead) return;
    p.state.ask(Next::finish_errand);
}

// What the call of a thread has brought goes where it belongs, and its registers say so.
static void finish_call_at_home(DeputyThread& t, ThreadState& s) {
    auto late = *t.call.take_kept();
    bool in_front = late.made_again && s.regs.orig_rax == late.nr && call_arguments(s.regs) == late.args &&
                    begins_again(-static_cast<int64_t>(s.regs.rax));
    if (s.call == 0 && !in_front) return;      // its answer has reached the node
    auto applied = apply_reply(View(late.body), late.nr, {}, *memory_of(t));
    OMX_CHECK(applied, "applying a reply of our own");
    auto head = applied->head;
    // 516 would make this kernel resume the call with the deputy's arguments: 514 begins it anew with the guest's.
    auto restart = head.restart == 516 ? 514 : head.restart;
    s.regs.rax = static_cast<uint64_t>(restart ? -int64_t{restart} : head.result);
    // A transfer that was made shorter for its frame goes on as one that was woken.
    if (!restart && !fills_frame(head.result)) s.regs.orig_rax = ~uint64_t{0};
    if (late.time_left) (late.time_left->argument == 2 ? s.regs.rdx : s.regs.r10) = late.time_left->value;
}

// Time goes on while memory travels. By the clock that the program has seen, which may be a little ahead of ours: else it
// would find that it has slept too little.
void ThreadRestorer::note_sleeps(Process& p) {
    constexpr auto kMostAhead = seconds(1);
    auto now = steady_clock::now();
    auto shown = when_job_reads(p.homecoming->monotonic);
    auto since = shown > now && shown < now + kMostAhead ? shown : now;
    for (auto& s : p.homecoming->image->threads)
        if (auto t = table_.thread(s.tid); s.sleep_ns && t && t->process == &p) t->sleeps_until = since + nanoseconds(s.sleep_ns);
}

namespace {
// Whether a signal is put back for the whole process. There a real-time signal would be behind later ones that wait already; but a
// thread that libc has made block everything may be about to end, and would take along what has met its deputy, which didn't know.
bool for_all(const DeputyThread& t, const PendingSignal& signal) {
    if (signal.info.si_signo >= kFirstRealTime && t.process->threads.size() == 1) return false;
    if (signal.tid == HomeTid()) return t.tid.value == t.process->pid.value;
    bool is_its_own = signal.info.si_code == SI_TKILL || signal.info.si_signo == kFirstRealTime;      // of glibc's thread for timers
    return !is_its_own && is_a_librarys(t.process->homecoming->state_of(t.tid)->blocked);
}

// Whether it is this thread that puts a signal back which has come on the way. One for the process is also for whoever can take it,
// who then has it for himself: the main thread may sleep on for long. But SIGTRAP isn't taken off the list (put_traps_back), and
// must not come twice.
bool queues(const DeputyThread& t, const PendingSignal& signal) {
    if (signal.tid != HomeTid()) return signal.tid == t.tid;
    auto& h = *t.process->homecoming;
    bool alone = t.tid == h.lead && !h.state_of(HomeTid(t.process->pid.value));
    bool can_take = !(h.state_of(t.tid)->blocked & bit(signal.info.si_signo));
    return t.tid.value == t.process->pid.value || alone || (can_take && signal.info.si_signo != SIGTRAP);
}

SystemCall putting_back(const DeputyThread& t, const PendingSignal& signal, uint64_t info_at) {
    auto pid = t.process->ids.own_id(), tid = t.process->ids.id_of(t.tid);
    int number = signal.info.si_signo;
    return for_all(t, signal) ? queueing_for_process(tid, number, info_at) : queueing_for_thread(pid, tid, number, info_at);
}
}  // namespace

// An idle thread of the deputy becomes the process's own again: what only it can set is set by operations, the rest at
// the stop behind them (leave_blob).
void ThreadRestorer::go_back(Thread& t) {
    auto& p = *t.process;
    auto& h = *p.homecoming;
    t.call.drop_queued();  // a call that hadn't begun begins anew by itself
    auto& s = *h.state_of(t.tid);
    if (t.call.kept()) {
        auto copies = h.served.operations_for_reply(t.tid, View(t.call.kept()->body), t.call.kept()->nr);
        if (!copies.empty()) return injector_.post_ours(t, copies);              // and then here again
        finish_call_at_home(t, s);
    }
    t.new_mask.reset();
    if (t.tid == h.lead) start_cpu_timers_again(t, *h.image);
    if (!t.told.waiting.empty()) return syscalls_.run_waiting(t);            // and then here again
    struct {
        uint64_t all = ~(uint64_t{1} << (SIGTRAP - 1));  // an int3 ends the operations: see mend_trap
        stack_t stack{};
        siginfo_t signals[kSignalsPerPost];
    } data;
    data.stack = alternate_stack_of(s);
    auto place = [at = own_place(t)](size_t offset) { return at + offset; };
    Ops ops{op(SYS_rt_sigprocmask, {SIG_SETMASK, place(offsetof(decltype(data), all)), 0, 8})};
    size_t signals = 0;
    auto queue = [&](std::vector<PendingSignal>& from) {
        std::erase_if(from, [&](auto& signal) {
            if (!queues(t, signal) || signals == kSignalsPerPost || signal.info.si_signo == SIGTRAP) return false;
            data.signals[signals] = signal.info;
            auto info = place(offsetof(decltype(data), signals) + signals++ * sizeof(siginfo_t));
            append_ops(ops, {putting_back(t, signal, info)});
            if (!for_all(t, signal) && signal.info.si_signo >= kFirstRealTime) t.put_back[signal.info.si_signo]++;
            return true;
        });
    };
    queue(h.image->pending);
    queue(h.signals);
    if (signals < kSignalsPerPost) {  // else once more, and these then
        append_ops(ops, restoring_thread(s, place(offsetof(decltype(data), stack))));
        if (h.opened && t.tid == h.lead) ops.push_back(op(SYS_prctl, {PR_SET_DUMPABLE, 0}));
        // It may fork before the last thread has unmapped these, and a child that had them could never leave.
        if (p.threads.size() > 1 && !p.borrowed)
            for (auto [at, bytes] : kDeputyAreas) ops.push_back(op(SYS_madvise, {at, bytes, MADV_DONTFORK}));
        // Unmapping a served file may wait for its server, so that is not left to leave_blob.
        auto is_done = [&](auto& other) { return other.first == t.tid || other.second->going_home || other.second->call.is_at_home() || other.second->call.has_ended(); };
        if (std::ranges::all_of(p.threads, is_done)) ops.push_back(op(SYS_munmap, {OMX_WINDOW_BASE, OMX_WINDOW_SPAN}));
        t.going_home = true;
    }
    own_data(t, &data, sizeof data);
    injector_.post_ours(t, ops);
}

// Between being posted its last operations, the first of which blocks everything, and making them it may have met more.
bool met_signals(const DeputyThread& t) {
    auto met = [&](auto& signal) { return signal.tid == t.tid && signal.info.si_signo != SIGTRAP; };
    return std::ranges::any_of(t.process->homecoming->signals, met);
}

// The deputy's operations end by an int3, so that they don't block SIGTRAP, which would come at once and not wait for the
// program. So those that are pending are put back by calls of its own when everything is blocked. False: it is gone.
static bool put_traps_back(DeputyThread& t, CallInjector& calls) {
    auto& h = *t.process->homecoming;
    for (auto from : {&h.image->pending, &h.signals})
        for (auto& signal : *from) {
            if (!queues(t, signal) || signal.info.si_signo != SIGTRAP) continue;
            calls.call(putting_back(t, signal, own_data(t, &signal.info, sizeof signal.info)));
            if (calls.is_gone()) return false;
        }
    return true;
}

// Real-time signals that have come back from the node are older than those of their kind that were waiting here: these are taken, and
// queued once more. False: it is gone.
static bool put_signals_in_order(DeputyThread& t, CallInjector& calls) {
    if (t.put_back.empty()) return true;
    auto pid = t.process->ids.own_id(), tid = t.process->ids.id_of(t.tid);
    auto queued = queued_signals(t.tid, SignalQueue::of_thread);
    for (auto [signal, older] : std::exchange(t.put_back, {})) {
        struct Asked { uint64_t set; timespec no_time; } asked{bit(signal), {}};
        auto at = own_data(t, &asked, sizeof asked), info = at + sizeof asked;
        for (auto later = std::ranges::count(queued, signal, &siginfo_t::si_signo) - older; later > 0; later--) {
            calls.call(SYS_rt_sigtimedwait, at, info, at + offsetof(Asked, no_time), sizeof asked.set);
            calls.call(queueing_for_thread(pid, tid, signal, info));
        }
        if (calls.is_gone()) return false;
    }
    return true;
}

// False: it is gone.
static bool takes_up_sleep(DeputyThread& t, ThreadState& s, CallInjector& calls) {
    auto until = std::exchange(t.sleeps_until, std::nullopt);
    if (!until) return true;
    auto left = std::max<nanoseconds>(*until - steady_clock::now(), nanoseconds(1));
    timespec time{.tv_sec = left / seconds(1), .tv_nsec = (left % seconds(1)).count()};
    SleepsHere sleep{s.regs.rsp, s.regs.rip, s.regs.orig_rax, *until};
    if (resume_sleep(calls, s, own_data(t, &time, sizeof time))) t.sleeps_here = sleep;
    return !calls.is_gone();
}

// At the stop behind its last operations: everything else of the thread is set here, and it goes on as itself.
void ThreadRestorer::leave_blob(Thread& t) {
    auto& p = *t.process;
    auto& h = *p.homecoming;
    auto& s = *h.state_of(t.tid);
    t.call.run_at_home();
    bool last = std::ranges::all_of(p.threads, [](auto& other) {
        return other.second->call.is_at_home() || other.second->call.has_ended();
    });
    auto tid = t.tid;
    if (!h.runs_since) h.runs_since = steady_clock::now();
    tracee::set_signal_mask(tid, ~uint64_t{0});
    CallInjector calls(injector_, tid, tracee::syscall_instruction_at(h.vdso_at));
    if (!put_traps_back(t, calls) || !put_signals_in_order(t, calls) || !takes_up_sleep(t, s, calls)) return;
    // Its other threads run already: one may execute another program at any moment, or end the process.
    if (last)
        for (auto [at, bytes] : kDeputyAreas) calls.call(SYS_munmap, at, bytes);
    auto status = calls.stop_where_calls_restart();
    if (!status) return;
    shorten_wait_at_home(t, s.regs);
    guard_rest(t, s.regs);
    p.remote_cpu.commit();
    write_thread(t.tid, s);
    t.interrupted_at = {s.regs.rip, s.regs.rax, s.regs.orig_rax};
    auto dies = h.dies;
    auto deadly = h.deadly;
    if (dies.value && last) p.state.dump_core(std::countr_one(h.state_of(dies)->blocked) + 1);      // the one that plan_death has unblocked
    bool debugs = h.call == "ptrace", now = debugs || h.call == "seccomp";
    auto regs = s.regs;
    if (now && p.borrowed) incoming_.give_back(p, tid);
    bool goes_free = now || ((detacher_.is_asked_to_end() || p.state.is_to_detach()) && !p.borrowed);
    // Untraced, the rest of a write needs a frame, and would begin behind a handler that is to end it.
    bool may_write_on = !goes_free || (can_finish_in_frame(t, regs) && !handled_signal_waits(t));
    if (may_write_on && !dies.value && !deadly) writes_on_at_home(t, regs);
    tracee::die_with_supervisor(tid, false);
    if (last) {
        requests_.tell_how_far(p.pid, h.bytes, h.stood_still());
        for (auto held : h.held_at_trap) p.state.ask(Next::replay_stop, held, W_STOPCODE(SIGTRAP));
        p.end_homecoming();
        p.slots.reset();
        registry_.resume(p, Resumption::runs_at_home);
    }
    if (dies.value) return last ? go_on_at_home(p, dies) : void();
    if (deadly && last) p.state.dump_core(deadly->signal);
    if (deadly) return last ? go_on_at_home(p, deadly->tid, deadly->signal) : void();
    if (!goes_free) return p.state.ask(Next::replay_stop, tid, *status);  // it goes on, unless its whole process has been stopped
    if (debugs && detacher_.waits_to_debug(t, regs)) return;
    detacher_.let_go(t);
}

void ThreadRestorer::retry_behind_output() {
    for (auto pid : std::exchange(behind_output_, {}))
        if (auto p = table_.process(pid)) go_back(*p);
}

// Once its guest is gone, where that matters.
void ThreadRestorer::go_back(Process& p) {
    if (!p.homecoming || p.homecoming->state.phase() != MigrationPhase::releasing) return;
    auto retry = [this, pid = p.pid] {
        if (auto held = table_.process(pid)) go_back(*held);
    };
    // Its own next write must not overtake what was held back for it.
    if (output_.holds([&](auto author) { return author.pid == p.pid; })) return void(behind_output_.insert(p.pid));
    // One that dies runs no more. The child of a vfork is held at its exec, because its parent cannot move before.
    if (!p.homecoming->dies.value && !p.borrowed && recalls_.hold(p.pid, p.homecoming->lead, retry)) return;
    p.homecoming->state.advance(MigrationPhase::resuming);
    take_up_writes(p, injector_);
    leave_calls(p);                    // half-done ones, too, from now on
    std::vector<HomeTid> tids;
    for (auto& [tid, t] : p.threads) tids.push_back(tid);
    for (auto tid : tids)
        if (auto t = table_.thread(tid); t && p.homecoming && t->call.is_idle()) go_back(*t);
}

}  // namespace omx
