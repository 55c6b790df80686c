// The calls through which the product wakes, resumes and waits for threads, as the test binary has them.
#include <linux/futex.h>
#include <sched.h>
#include <sys/syscall.h>

#include <bit>
#include <cerrno>
#include <cstdarg>

#include "protocol/event/loop.h"
#include "tests/holds/hold_points.h"
#include "tests/holds/large_node.h"
#include "tests/holds/real_calls.h"

namespace omx {

namespace {

// Ends holds between two turns, and hands over the stops that the kernel will not announce again.
class HoldingLoop : public Loop {
public:
    explicit HoldingLoop(std::unique_ptr<Loop> inner) : inner_(std::move(inner)) {}

    void watch_readable(int fd, Handler handler) override { inner_->watch_readable(fd, std::move(handler)); }
    void watch_writable(int fd, Handler handler) override { inner_->watch_writable(fd, std::move(handler)); }
    void unwatch_readable(int fd) override { inner_->unwatch_readable(fd); }
    void unwatch_writable(int fd) override { inner_->unwatch_writable(fd); }
    [[nodiscard]] const char* kind() const override { return inner_->kind(); }

    Status watch_children(Handler handler) override {
        on_children_ = handler;
        return inner_->watch_children(std::move(handler));
    }

    void unwatch_children() override {
        on_children_ = nullptr;
        inner_->unwatch_children();
    }

    Result<bool> run_once(int64_t timeout_us) override {
        auto& points = hold_points();
        points.release_if_due();
        if (!on_children_ || !points.thread().released_stop()) return inner_->run_once(points.limit_wait(timeout_us));
        on_children_();
        return true;
    }

private:
    std::unique_ptr<Loop> inner_;
    Handler on_children_;
};

WaitResult take(const WaitResult& stop) {
    hold_points().thread().drop_stop(stop.tid);
    return stop;
}

WaitResult wait_for_any(int options) {
    auto& points = hold_points();
    points.release_if_due();
    for (;;) {
        WaitResult result;
        result.tid = __real_wait4(-1, &result.status, options, &result.usage);
        if (result.tid > 0 && points.withholds(result)) continue;
        const auto released = points.thread().released_stop();
        return result.tid <= 0 && released ? take(*released) : result;
    }
}

WaitResult wait_for(pid_t tid, int options) {
    auto& thread = hold_points().thread();
    thread.let_run(tid);
    if (const auto stop = tid > 0 ? thread.stop_of(tid) : std::nullopt) return take(*stop);
    WaitResult result;
    result.tid = __real_wait4(tid, &result.status, options, &result.usage);
    return result;
}

// The kernel refuses requests for a thread that has taken over its leader's id, until the tracer has heard of that.
bool hides_exec(pid_t tid) {
    const auto stop = hold_points().thread().stop_of(tid);
    unsigned long former = 0;
    return stop && stop->status >> 16 == PTRACE_EVENT_EXEC &&
           __real_ptrace(PTRACE_GETEVENTMSG, tid, nullptr, &former) == 0 && static_cast<pid_t>(former) != tid;
}

}  // namespace

Result<std::unique_ptr<Loop>> make_real_loop(LoopKind) asm("__real__ZN3omx4Loop4makeENS_8LoopKindE");
Result<std::unique_ptr<Loop>> make_holding_loop(LoopKind) asm("__wrap__ZN3omx4Loop4makeENS_8LoopKindE");

Result<std::unique_ptr<Loop>> make_holding_loop(LoopKind kind) {
    auto inner = make_real_loop(kind);
    if (!inner) return inner;
    return std::make_unique<HoldingLoop>(std::move(*inner));
}

extern "C" {

pid_t __wrap_wait4(pid_t pid, int* status, int options, rusage* usage) {
    const auto result = pid == -1 && (options & WNOHANG) ? wait_for_any(options) : wait_for(pid, options);
    if (result.tid > 0 && status) *status = result.status;
    if (result.tid > 0 && usage) *usage = result.usage;
    return result.tid;
}

pid_t __wrap_waitpid(pid_t pid, int* status, int options) { return __wrap_wait4(pid, status, options, nullptr); }

int __wrap_waitid(idtype_t kind, id_t id, siginfo_t* info, int options) {
    auto& thread = hold_points().thread();
    const pid_t tid = kind == P_ALL ? -1 : static_cast<pid_t>(id);
    thread.let_run(tid);
    const auto stop = thread.stop_of(tid);
    if (!stop) return __real_waitid(kind, id, info, options);
    if (!(options & WNOWAIT)) take(*stop);
    info->si_pid = stop->tid;
    info->si_code = CLD_TRAPPED;
    info->si_status = stop->status >> 8;
    return 0;
}

long __wrap_ptrace(__ptrace_request request, ...) {
    va_list arguments;
    va_start(arguments, request);
    const pid_t tid = va_arg(arguments, pid_t);
    void* address = va_arg(arguments, void*);
    void* data = va_arg(arguments, void*);
    va_end(arguments);
    auto& thread = hold_points().thread();
    if (thread.withhold_resumption(request, tid, data)) return 0;
    if (request != PTRACE_INTERRUPT && hides_exec(tid)) return errno = ESRCH, -1;
    // An interrupt that precedes the resumption stops the thread before it has run any code.
    if (request != PTRACE_INTERRUPT) thread.let_run(tid);
    const long result = __real_ptrace(request, tid, address, data);
    if (request == PTRACE_INTERRUPT) thread.let_run(tid);
    if (result == 0 && (request == PTRACE_CONT || request == PTRACE_SYSCALL || request == PTRACE_DETACH))
        thread.drop_stop(tid);
    return result;
}

long __wrap_syscall(long number, long first, long second, long third, long fourth, long fifth, long sixth) {
    if (number == SYS_futex && second == FUTEX_WAKE && hold_points().thread().withhold_wake_up(first)) return 1;
    const long result = __real_syscall(number, first, second, third, fourth, fifth, sixth);
    if (number == SYS_sched_getaffinity && result > 0) add_pretended_cpus(*std::bit_cast<uint64_t*>(third));
    return result;
}

int __wrap_close_range(unsigned first, unsigned last, int flags) {
    constexpr unsigned kSpared = TestChannel::kWorkersDescriptor;
    if (first < kSpared && last > kSpared) {
        __real_syscall(SYS_close_range, first, kSpared - 1, flags);
        first = kSpared + 1;
    }
    return static_cast<int>(__real_syscall(SYS_close_range, first, last, flags));
}

int __wrap_unshare(int flags) {
    if (flags & CLONE_NEWNET) TestChannel::connect_for_worker();
    return __real_unshare(flags);
}

}  // extern "C"

}  // namespace omx
