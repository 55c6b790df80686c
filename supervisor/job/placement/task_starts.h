// Holds a new task at its exec or fork until the queue has a place for it, and gets it there. It works only in the
// leader. It owns the QueueClient, and may call every component but the Dispatcher.
#pragma once
#include "supervisor/base/options/components.h"
#include "supervisor/job/placement/queue_client.h"
#include "supervisor/lifecycle/exec/exec_placement.h"

namespace omx {

struct TaskStartsDeps {
    const JobSetup& setup_;
    Loop& loop_;
    SupervisorGroup& group_;
    const Tasks& tasks_;
    ProcessTable& table_;
    JobReport& report_;
    Handovers& handovers_;
    NodeSupervisors& supervisors_;
    MoveOrders& orders_;
    ExecPlacement& placement_;
    StayLog& stays_;
};

class TaskStarts : TaskStartsDeps, DeputyNames {
public:
    // `on_look` may find better forecasts for the tasks that are held.
    TaskStarts(const TaskStartsDeps&, Loop::Handler on_look);

    // For a process at its exec, or at the first stop after its fork. Returns whether it has to stay there.
    bool request(Process&, TaskRequest);
    // For a held task. It is no longer held unless the result is undecided.
    Destination destination_of(Process&);
    // A held task begins at home at the next look.
    void release(HomePid pid) { released_.insert(pid), look_soon(); }
    void forget(HomePid);
    void look_soon();
    QueueClient& queue() { return queue_; }

private:
    void look();
    void look_for_signals();
    void go_on(HomePid);
    void go_on_with_fork(Process&);
    std::vector<int32_t> newly_asleep(double now);
    void note_waiting(double now);

    Loop::Handler on_look_;

    QueueClient queue_;
    std::map<HomePid, Reason> forks_;  // Those that are held, and the reasons that they have inherited.
    std::map<HomePid, double> young_;  // When each has begun at home.
    std::set<HomePid> released_;
    double looked_ = 0, next_signal_look_ = 0, next_notice_ = 0, next_warning_ = 0;
    std::chrono::milliseconds pause_{1};
    Alarm next_look_;
};

}  // namespace omx
