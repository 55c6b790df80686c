#include "tests/holds/held_thread.h"

#include <linux/futex.h>
#include <sched.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <algorithm>
#include <utility>

#include "loader/os/task_status.h"
#include "tests/holds/real_calls.h"

namespace omx {

void HeldThread::hold(pid_t tid, bool withholds_resumption) {
    release();
    tid_ = tid;
    withholds_resumption_ = withholds_resumption;
}

void HeldThread::release() {
    let_run(tid_);
    tid_ = 0;
}

void HeldThread::expect_wake_up() {
    while (TaskStatus(HomeTid(tid_)).state() == 'R') sched_yield();
    expects_wake_up_ = TaskStatus(HomeTid(tid_)).state() == 'S';
}

bool HeldThread::withhold_wake_up(long futex) {
    if (!std::exchange(expects_wake_up_, false)) return false;
    futex_ = futex;
    return true;
}

bool HeldThread::withhold_resumption(__ptrace_request request, pid_t tid, void* signal) {
    if (tid != tid_ || !withholds_resumption_ || resumption_) return false;
    if (request != PTRACE_CONT && request != PTRACE_SYSCALL) return false;
    resumption_ = {request, signal};
    return true;
}

bool HeldThread::withhold_stop(const WaitResult& result) {
    if (result.tid != tid_ || !WIFSTOPPED(result.status)) return false;
    stops_.push_back(result);
    return true;
}

void HeldThread::let_run(pid_t tid) {
    if (tid != tid_) return;
    expects_wake_up_ = false;
    if (const long futex = std::exchange(futex_, 0)) __real_syscall(SYS_futex, futex, FUTEX_WAKE, 1, 0, 0, 0);
    if (const auto due = std::exchange(resumption_, std::nullopt))
        __real_ptrace(due->request, tid, nullptr, due->signal);
}

void HeldThread::drop_stop(pid_t tid) {
    std::erase_if(stops_, [tid](const auto& stop) { return stop.tid == tid; });
    if (tid == tid_) resumption_.reset();
}

std::optional<WaitResult> HeldThread::stop_of(pid_t tid) const {
    const auto found = std::ranges::find_if(stops_, [tid](const auto& stop) { return tid == -1 || stop.tid == tid; });
    return found == stops_.end() ? std::nullopt : std::optional(*found);
}

std::optional<WaitResult> HeldThread::released_stop() const {
    const auto found = std::ranges::find_if(stops_, [this](const auto& stop) { return stop.tid != tid_; });
    return found == stops_.end() ? std::nullopt : std::optional(*found);
}

}  // namespace omx
