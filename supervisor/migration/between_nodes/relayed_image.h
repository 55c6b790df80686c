// Turns the image that a node has sent home into one for another node, by adding what the deputy holds.
#pragma once
#include "supervisor/process/records/deputies.h"

namespace omx {

// What the next supervisor does for the guest before it lets it run.
struct RelayedState {
    // What a call has returned during the migration.
    struct Output {
        GuestAddr at;
        Bytes data;
    };
    struct Thread {
        HomeTid tid;
        uint64_t blocked = 0;
        uint16_t interrupted = 0;   // As in DeputyThread.
        bool more_signals = false;  // As in ThreadState.
    };
    std::vector<Output> outputs;
    std::vector<Thread> threads;
    std::vector<PendingSignal> signals;
};

// Why its deputy cannot pass to another supervisor. `has_company`: the job has other guests on its node.
Status may_pass_deputy(const DeputyProcess&, bool has_company);

// The last errands of the leading thread. `leader` is the job's first supervisor.
void plan_questions(DeputyProcess&, pid_t leader);

// The leading thread has just asked for the signal actions. The process does not change, because it may stay after all.
Result<Image> image_for_next_node(DeputyProcess&, RelayedState&);

}  // namespace omx
