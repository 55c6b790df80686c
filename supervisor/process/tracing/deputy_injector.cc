#include "supervisor/process/tracing/deputy_injector.h"

#include <fcntl.h>
#include <linux/futex.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <algorithm>
#include <atomic>
#include <csignal>
#include <cstring>
#include <sys/mman.h>

#include "protocol/base/masks.h"
#include "protocol/syscalls/table.h"
#include "remote/process/records/guest_process_memory.h"
#include "loader/os/local_files.h"
#include "supervisor/process/records/dispositions.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/borrowed_thread.h"

namespace omx {

using namespace std::chrono;

namespace {
bool is_error(int64_t result) { return result < 0 && result > -4096; }

long futex(uint32_t& word, int what, uint32_t value, const timespec* timeout = nullptr) {
    return syscall(SYS_futex, &word, what, value, timeout, nullptr, 0);
}
}  // namespace

// A migration's batches of calls run one after the other. True: the thread is at it. False: there was none left.
Result<bool> DeputyInjector::next_errand(Thread& t, Errands& errands) {
    while (!errands.empty()) {
        auto errand = std::move(errands.front());
        errands.pop_front();
        auto ops = OMX_VALUE(errand());
        if (ops.empty()) continue;
        post_ours(t, ops);
        return true;
    }
    return false;
}

Status errand_done(DeputyThread& t) {
    auto& slot = t.process->slots->slot(t.slot);
    for (uint32_t i = 0; i < slot.op_count; i++) {
        auto& done = ops_of(slot)[i];
        if (is_error(done.result) && !(done.flags & OMX_OP_MAY_FAIL))
            return fail(fmt::format("{}({:#x}, {:#x}): {}", call_name(done.nr), done.args[0], done.args[1],
                                    std::strerror(static_cast<int>(-done.result))));
    }
    return {};
}

void hand_over(Slot& slot, uint32_t state) {
    std::atomic_ref(slot.state).store(state);          // full barrier: see blob.S
    if (std::atomic_ref(slot.sleeping).load()) futex(slot.state, FUTEX_WAKE, 1);
}

void DeputyInjector::post(Thread& t, const std::vector<SlotOp>& ops, bool async) {
    for (auto& o : ops)
        if (o.nr == SYS_rt_sigaction && o.args[1] && ignored_by_default(static_cast<int>(o.args[0])))
            t.process->used_up &= ~bit(static_cast<int>(o.args[0]));
    auto& slot = t.process->slots->slot(t.slot);
    std::copy(ops.begin(), ops.end(), ops_of(slot));
    if (t.call.active()) slot.ops[t.call.active()->guest_op].result = -ENOMEM;  // stays if what must come before it fails
    slot.op_count = static_cast<uint32_t>(ops.size());
    slot.cancel = 0;
    slot.watcher = 0;
    t.call.post(ops.empty() ? 0 : ops.back().nr);
    t.signals_met = 0;
    hand_over(slot, async ? OMX_POSTED_ASYNC : OMX_POSTED_WATCHED);
    unpark(t);  // the node may have no word for it before this call is over
}

void DeputyInjector::post_ours(Thread& t, const std::vector<SlotOp>& ops, bool async) {
    t.call.begin_errand();
    post(t, ops, async);
}

// Most calls are over in microseconds: wait for them right here. True: done. False: it takes longer; from now on the
// deputy itself reports by a ptrace stop, and the loop goes on meanwhile.
bool DeputyInjector::wait_inline(Thread& t, int64_t patience_us) {
    auto& slot = t.process->slots->slot(t.slot);
    std::atomic_ref state(slot.state);
    std::atomic_ref(slot.watcher).store(1);      // full barrier: the deputy sees it, or we see that it is done
    auto until = steady_clock::now() + microseconds(patience_us);
    while (state.load() == OMX_POSTED_WATCHED) {
        auto left = duration_cast<nanoseconds>(until - steady_clock::now()).count();
        if (left <= 0) break;
        timespec timeout{0, left};
        futex(slot.state, FUTEX_WAIT, OMX_POSTED_WATCHED, &timeout);
    }
    uint32_t expected = OMX_POSTED_WATCHED;
    return !state.compare_exchange_strong(expected, OMX_POSTED_ASYNC);
}

// The thread that ends a process: an idle one if there is one, never one that has ended itself (a leader that called
// pthread_exit stays behind as a zombie).
DeputyThread& ending_thread(DeputyProcess& p) {
    DeputyThread* best = p.threads.begin()->second.get();
    for (auto& [tid, t] : p.threads) {
        if (t->call.is_idle()) return *t;
        if (!t->call.has_ended()) best = t.get();
    }
    return *best;
}

// Makes a deputy run operations whatever it is doing: an idle thread is simply posted; one inside a call is
// interrupted and its registers are pointed at the operations.
void DeputyInjector::run_now(Process& p, std::vector<SlotOp> ops) {
    auto& t = ending_thread(p);
    t.exit_expected = true;
    if (t.call.is_idle()) {
        t.call.abandon();
        return post_ours(t, ops);
    }
    t.forced = std::move(ops);
    if (t.call.state() == Thread::State::preparing) return;          // it has no slots yet: thread_ready does it
    interrupt(t);
    unpark(t);
}

// It will come to on_event_stop, wherever it is; or to its exit. A kernel that is writing a core file gives that up when it is
// interrupted (seen on Linux 7.3), and who does that ends anyway, unless it has set a handler in the last moment.
bool interrupt(DeputyThread& t) {
    t.to_stop = true;
    if (is_dumping_core(*t.process)) return true;
    return tracee::interrupt(t.tid);
}

// A stopped thread goes on at this label, and does not restart the call that it was in. False: it is gone.
bool enter_blob(DeputyThread& t, const char* label) {
    user_regs_struct regs;
    if (!tracee::registers(t.tid, regs)) return false;
    regs.rip = blob_address(label);
    regs.r15 = SlotMemory::slot_address(t.slot).value;
    regs.orig_rax = abi::kNoCall;
    return tracee::set_registers(t.tid, regs);
}

void unpark(DeputyThread& t) {
    if (std::exchange(t.parked, false)) tracee::resume(t.tid);
}

// To the next stop at a system call, where that is certain to come at once. False: it is dying, which has been seen to.
// A stop for job control, which nothing can block, begins meanwhile but doesn't hold this thread up: here it is between
// two programs, or in front of a call of ours. We are told of it again when we ask, unless SIGCONT has ended it.
// A single step would not do: it is a trap, and where SIGTRAP is blocked or ignored its action would be lost.
bool DeputyInjector::reach_call_stop(HomeTid tid) {
    bool told = false;
    for (int signal = 0;;) {
        int status = 0;
        if (!tracee::resume_to_syscall_stop(tid, signal)) return false;
        if (!tracee::wait_stop(tid, status)) return pass_on(tid, status), false;
        if (WSTOPSIG(status) == tracee::kSyscallStop) break;
        bool stops = tracee::event_of(status) == 0 && WSTOPSIG(status) == SIGSTOP;
        if (tracee::event_of(status) == PTRACE_EVENT_STOP) told = true;
        else if (!stops) return pass_on(tid, status), false;
        signal = stops ? SIGSTOP : 0;
    }
    if (auto t = table_.thread(tid); t && (told || t->to_stop)) interrupt(*t);
    return true;
}

// Of a thread in its own code, at a stop where it looks at signals. It stands as it did afterwards, at a stop of that
// `status`. Gives what the call has returned; nullopt: it doesn't stand there any more.
std::optional<int64_t> DeputyInjector::call_in_place(HomeTid tid, uint64_t instruction, uint64_t nr,
                                                     std::array<uint64_t, 2> args, int& status) {
    BorrowedThread thread(*this, tid, instruction);
    auto result = thread.call(static_cast<uint32_t>(nr), args[0], args[1]);
    status = thread.stop_where_calls_restart().value_or(status);
    return thread.is_gone() ? std::nullopt : std::optional(result);
}

// From a stop at a call's end to one where the kernel looks at signals: only there it restarts what was interrupted. Everything is
// blocked. Gives its wait status; nullopt: it has stopped for something else, or ended, and that has been seen to.
std::optional<int> DeputyInjector::stop_where_calls_restart(HomeTid tid) {
    int status = 0;
    if (!tracee::interrupt(tid) || !tracee::resume(tid)) return std::nullopt;
    bool stops = tracee::wait_stop(tid, status);
    for (; stops && tracee::event_of(status) == 0 && WSTOPSIG(status) == SIGSTOP;
         stops = tracee::wait_stop(tid, status))
        tracee::interrupt(tid), tracee::resume(tid, SIGSTOP);  // which nothing blocks: its registers come first
    if (!stops) return pass_on(tid, status), std::nullopt;
    if (tracee::event_of(status) != PTRACE_EVENT_STOP) return pass_on(tid, status), std::nullopt;
    return status;
}

// What a number stands for in a process. A leader that has ended has no descriptors any more, although the others still
// have (F14); then it goes by the thread's own pidfd (Linux 6.9), or, without that, by opening the same file.
Result<UniqueFd> borrow_descriptor(const DeputyThread& t, int number) {
    if (auto fd = get_descriptor(t.process->pidfd.get(), t.tid, number)) return fd;
    if (errno == EPERM || errno == kServed) return fail_errno("pidfd_getfd");
    constexpr unsigned of_thread = O_EXCL;  // PIDFD_THREAD
    UniqueFd pidfd(static_cast<int>(syscall(SYS_pidfd_open, t.tid.value, of_thread)));
    auto fd = pidfd ? get_descriptor(pidfd.get(), t.tid, number)
                    : UniqueFd(open(fmt::format("/proc/{}/task/{}/fd/{}", t.process->pid.value, t.tid.value, number)
                                        .c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK));      // a FIFO would wait for a writer
    if (!fd) return fail_errno("pidfd_getfd");
    return fd;
}

// The last data page of a slot is ours: guests' buffers are laid out from the front, and what we write here is for a
// deputy that makes no more calls of its guest's, or for one short call between two of them.
uint64_t own_data(DeputyThread& t, const void* data, size_t bytes, size_t offset) {
    uint64_t at = own_place(t) + offset;
    bytes = std::min<size_t>(bytes, OMX_PAGE - offset);
    std::memcpy(in_slot(t, at, bytes), data, bytes);
    return at;
}

uint64_t own_place(const DeputyThread& t) {
    return (SlotMemory::slot_address(t.slot) + (OMX_SLOT_BYTES - OMX_PAGE)).value;
}

// Sees to its stops, and to nothing else, while `is_at_it`. Not while its process is stopped or held: that may last.
void DeputyInjector::wait_for_deputy(HomeTid tid, bool (*is_at_it)(const Thread&)) {
    auto busy = [&](Thread* t) {
        return t && is_at_it(*t) && !t->exit_is_delayed && !t->process->stopped && !t->process->state.holds_threads();
    };
    int status = 0;
    while (busy(table_.thread(tid))) {
        auto t = table_.thread(tid);
        bool is_main = tid.value == t->process->pid.value;
        if (is_main ? !tracee::wait_stop(tid, status) : waitpid(tid.value, &status, __WALL) != tid.value) return;
        pass_on(tid, status);
    }
}

// Maps the blob by one injected mmap and points the process at it. Signals are blocked until it waits in its slot.
// False: it is gone.
Result<bool> DeputyInjector::place_blob(Thread& t, uint64_t vdso, user_regs_struct regs) {
    auto instruction = tracee::syscall_instruction_at(vdso);
    if (!instruction) return fail("no vDSO here to make the first call with");
    tracee::set_registers(t.tid, regs);
    BorrowedThread thread(*this, t.tid, instruction);
    auto at = thread.call(SYS_mmap, OMX_BLOB_BASE, OMX_BLOB_BYTES, PROT_READ | PROT_EXEC,
                          MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED_NOREPLACE, -1);
    if (thread.is_gone()) return false;
    if (at != OMX_BLOB_BASE) return fail(fmt::format("can't map the deputy's code ({})", at));
    if (!ProcessMemory(t.tid).write_forced(GuestAddr(OMX_BLOB_BASE),
                                           std::as_bytes(std::span(omx_blob_begin + 0, omx_blob_end + 0))))
        return fail("can't write the deputy's code");
    if (!enter_blob(t, omx_blob_process_start)) return fail("the process was killed meanwhile");
    thread.keep();
    t.process->mask_after_exec = thread.own_mask();
    return true;
}

}  // namespace omx
