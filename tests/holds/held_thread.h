// Makes one traced thread slow, as the scheduler could: its wake-up, its ptrace stop or its resumption is withheld.
// Whatever the tracer waits for explicitly is handed over at once, so a hold causes only orders that can really occur.
#pragma once
#include <sys/ptrace.h>
#include <sys/resource.h>
#include <sys/types.h>

#include <optional>
#include <vector>

namespace omx {

struct WaitResult {
    pid_t tid = 0;
    int status = 0;
    rusage usage{};
};

class HeldThread {
public:
    // Releases the thread that was held before.
    void hold(pid_t tid, bool withholds_resumption);
    void release();
    [[nodiscard]] pid_t tid() const { return tid_; }

    // The thread's mailbox is about to be posted. Waits until the thread sleeps, so that it will need a wake-up.
    void expect_wake_up();
    // Each returns true if it has withheld the action.
    bool withhold_wake_up(long futex);
    bool withhold_resumption(__ptrace_request, pid_t tid, void* signal);
    bool withhold_stop(const WaitResult&);

    // The tracer needs this thread to go on, or the kernel has news that supersedes its withheld stop.
    void let_run(pid_t tid);
    void drop_stop(pid_t tid);

    // A withheld stop of that thread, or of any if `tid` is -1.
    [[nodiscard]] std::optional<WaitResult> stop_of(pid_t tid) const;
    // One that is no longer held.
    [[nodiscard]] std::optional<WaitResult> released_stop() const;

private:
    struct Resumption {
        __ptrace_request request;
        void* signal;
    };

    pid_t tid_ = 0;
    bool withholds_resumption_ = false;
    bool expects_wake_up_ = false;
    long futex_ = 0;
    std::optional<Resumption> resumption_;
    std::vector<WaitResult> stops_;
};

}  // namespace omx
