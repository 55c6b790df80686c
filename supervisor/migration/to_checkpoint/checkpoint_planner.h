// Decides when a guest is checkpointed: by its schedule, before a call that would expose it, or for a command. A guest
// that must always be protected and cannot be is sent home. It owns the timer, and the list of those that it has sent
// for. It may call the services and the other core components.
#pragma once
#include "protocol/event/alarm.h"
#include "supervisor/base/options/components.h"
#include "supervisor/checkpoints/guard/protections.h"

namespace omx {

struct CheckpointPlannerDeps {
    const JobSetup& setup_;
    Loop& loop_;
    Link& link_;
    ProcessTable& table_;
    JobReport& report_;
    NodeSession& session_;
    ProcQueries& queries_;
    Protections& protections_;
    FirstCheckpoints& first_;
    Checkpointer& checkpointer_;
};

class CheckpointPlanner : CheckpointPlannerDeps, DeputyNames {
public:
    explicit CheckpointPlanner(const CheckpointPlannerDeps& deps)
        : CheckpointPlannerDeps(deps), timer_(loop_, [this] { tick(); }) {}

    void join(MigrationRegistry&);
    void on_schedule_change();
    // As the hook of CallGuard.
    bool checkpoint_first(Process&, uint32_t nr, bool is_carriable);
    // For `omxsup checkpoint`. An error is the answer; otherwise the Checkpointer gives it.
    Status order(Process&, uint64_t client);

private:
    struct Recall {
        bool is_pending = false;
        unsigned refusals = 0;
    };
    void ring_at(double time, double now);
    void tick();
    void ask_node(HomePid, Protection&, double now);
    // Returns the time of the next look.
    double tend(Process&, Protection&, double now);
    bool removes_secrets(Process&, Protection&);
    [[nodiscard]] bool can_be_asked(const Process&) const;
    bool start_within_budget(Process&, Protection&, CheckpointPurpose);
    bool keep_protected(Process&, Protection&);
    bool send_home(Process&, const std::string& why);

    Alarm timer_;
    double rings_at_ = 0, next_input_check_ = 0;
    std::unordered_map<HomePid, Recall> recalls_;
};

}  // namespace omx
