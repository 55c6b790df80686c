// CPU time that a process has used on nodes. Home's kernel knows nothing of it, so it is added to what that kernel
// answers.
#pragma once
#include <optional>
#include <unordered_map>
#include <vector>

#include "loader/image/cpu_timers.h"
#include "protocol/syscalls/marshal.h"
#include "protocol/wire/codec.h"
#include "protocol/wire/frames.h"

namespace omx {

// Whether a call reads CPU time: clock_gettime of a CPU clock, getrusage or times.
bool reads_cpu_time(uint64_t nr, const CallArgs&);

class RemoteCpuTime {
public:
    // What outlasts an exec: the clocks of the process, and that of the thread that called it.
    struct PastExec {
        std::optional<CpuTimeUsed> total;
        CpuTimeUsed thread;
    };
    PastExec past_exec(HomeTid caller) const { return {total_, of_thread(caller)}; }
    RemoteCpuTime() = default;
    RemoteCpuTime(HomePid, const PastExec&);

    // A node reports each thread's present stay, and last of all the process's total.
    void report(HomePid, HomeTid about, const CpuTimeUsed&);
    // The stay that was reported last is over.
    void commit();
    // It was not: the process goes on on that node.
    void roll_back() { reported_total_.reset(), reported_threads_.clear(); }
    // The stay has ended in an exec. The node has reported the calling thread, and this is the total.
    void commit_at_exec(HomePid, const CpuTimeUsed& total);
    // The reports that make another supervisor's record equal to this one, once it commits them.
    std::vector<UsedFrame> as_reports(HomePid) const;
    void forget_thread(HomeTid tid) { threads_.erase(tid); }
    const std::optional<CpuTimeUsed>& total() const { return total_; }
    CpuTimeUsed of_thread(HomeTid tid) const { return threads_.contains(tid) ? threads_.at(tid) : CpuTimeUsed{}; }

    // Nothing tells whether a program will read its clocks, so each one that has been away is watched at home.
    bool must_be_added_at_home() const { return total_.has_value(); }

    // A node adds the process's total by itself, but knows only the present stay of a thread.
    enum class Clocks { of_threads, all };
    // Corrects what a successful call has written to `memory`.
    void add_to_answer(HomePid, HomeTid caller, uint64_t nr, const CallArgs&, GuestMemory& memory, Clocks,
                       const TaskFinder& = {}) const;
    OMX_FIELDS(total_, reported_total_, threads_, reported_threads_)

private:
    std::optional<CpuTimeUsed> total_, reported_total_;
    std::unordered_map<HomeTid, CpuTimeUsed> threads_, reported_threads_;
};

}  // namespace omx
