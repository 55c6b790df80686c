// Decides when a guest is checkpointed: by its schedule, before a call that would expose it, or for a command. A guest
// that must always be protected and cannot be is sent home. It owns the timer, its queries to the node, and the list
// of those that it has sent for. It may call the services and the other core components.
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
    GuestActivity& activity_;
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
    struct Query {
        double sent = 0;
        bool is_about_locks = false;
    };
    // By the head of a family, during one pass over the guests. Each guest would otherwise search all its siblings.
    using FamilyCredits = std::unordered_map<HomePid, double>;

    void ring_by(double time);
    void tick();
    void check_inputs(double now);
    // Returns the time at which to call it again.
    double ask_who_has_run(double now, bool is_urgent);
    [[nodiscard]] bool needs_credit(HomePid, const Protection&);
    void ask_node(HomePid, Protection&, double now);
    // Returns the time of the next look.
    double tend(Process&, Protection&, double now, FamilyCredits&);
    bool removes_secrets(Process&, Protection&);
    [[nodiscard]] bool can_be_asked(const Process&) const;
    double credit_of(HomePid, const Protection&, FamilyCredits&);
    bool start_within_budget(Process&, Protection&, CheckpointPurpose, double credit);
    bool keep_protected(Process&, Protection&);
    bool send_home(Process&, const std::string& why);

    Alarm timer_;
    double rings_at_ = 0, earliest_tick_ = 0, next_input_check_ = 0, activity_asked_at_ = 0;
    bool awaits_activity_ = false;
    std::unordered_map<HomePid, Query> last_queries_;
    std::unordered_map<HomePid, Recall> recalls_;
};

}  // namespace omx
