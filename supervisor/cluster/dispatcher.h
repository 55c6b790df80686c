// Places the tasks of a balanced job when they begin, at their exec or fork. Each supervisor follows its own tasks, and
// the leader decides. It owns the forecasts, the slots and the tasks that wait for a grant. It may call every
// component.
#pragma once
#include "supervisor/cluster/forecasts.h"
#include "supervisor/cluster/slot_client.h"
#include "supervisor/cluster/start_gate.h"
#include "supervisor/lifecycle/exec_placement.h"

namespace omx {

class GroupRole;
class JobPolicy;
class MigrationRegistry;
class MoveOrders;
class NodeSupervisors;
class StayLog;
class Tasks;

class Dispatcher {
public:
    using Process = DeputyProcess;

    Dispatcher(const JobSetup& setup, Loop& loop, SupervisorGroup& group, Tasks& tasks, ProcessTable& table,
               JobPolicy& policy, Handovers& handovers, NodeSupervisors& supervisors, GroupRole& role,
               MoveOrders& orders, ExecPlacement& placement, StayLog& stays)
        : setup_(setup),
          loop_(loop),
          group_(group),
          tasks_(tasks),
          table_(table),
          policy_(policy),
          handovers_(handovers),
          supervisors_(supervisors),
          role_(role),
          orders_(orders),
          placement_(placement),
          stays_(stays) {}

    void join(MigrationRegistry&);
    // The child is at its first stop. Returns true if it has been handed over.
    bool on_fork_at_home(HomePid parent, Process& child);
    void on_exec(Process&);
    // `run` is what the process has used on nodes, apart from its CPU time.
    void on_exit(const Process&, ProgramRun run);
    void on_task_ended(const TaskEnded&);
    // After each sample of the processes.
    void tick();

    bool keeps_guest(Process&);
    Destination choose(Process&);

private:
    void report(const std::optional<TaskEnded>&);
    void recall_dispatcher(HomePid);
    std::optional<ProgramRun> forecast_if_long(const Process&);
    // Takes a slot, or nothing if the task is better off at home. `cost_s` is what it costs to get it to a node.
    std::optional<NodeSpec> pick_node(Process&, const ProgramRun&, float cost_s);
    SlotRequest present_use(const Process* newcomer);
    SlotClient& client();
    void place_waiting();
    bool holds_at_gate(Process&);
    void retry_held(HomePid);
    [[nodiscard]] uint64_t family_of(HomePid) const;

    const JobSetup& setup_;
    Loop& loop_;
    SupervisorGroup& group_;
    Tasks& tasks_;
    ProcessTable& table_;
    JobPolicy& policy_;
    Handovers& handovers_;
    NodeSupervisors& supervisors_;
    GroupRole& role_;
    MoveOrders& orders_;
    ExecPlacement& placement_;
    StayLog& stays_;

    Forecasts forecasts_{forecast_file()};
    std::optional<SlotClient> client_;
    std::vector<HomePid> waiting_;  // They have begun at home, because a grant was still on its way.
    StartGate gate_{loop_, [this](HomePid pid) { retry_held(pid); }};
    double next_save_ = 0;
};

}  // namespace omx
