// Ends a job that has lost a process, or one command of its shell, as `omxsup cancel` would (docs/internals/losses.md).
// It owns what is known of those processes. It signals them itself, and asks their supervisors for the rest.
#pragma once
#include <chrono>

#include "supervisor/base/options/components.h"
#include "supervisor/lifecycle/tasks/loss_scope.h"
#include "supervisor/links/control/job_processes.h"

namespace omx {

struct LossCancellationDeps {
    SupervisorGroup& group_;
    ProcessTable& table_;
    const JobTally& tally_;
    std::optional<KnownProcess> job_command_;
};

class LossCancellation : LossCancellationDeps {
public:
    LossCancellation(const LossCancellationDeps&, const LossScope&);

    [[nodiscard]] const LossScope& scope() const { return scope_; }
    [[nodiscard]] bool has_other_processes_than(HomePid) const;
    // That process is kept alive until all the others have their signal.
    void add_lost(HomePid pid) { lost_.push_back(pid); }
    void on_news(const ExitNews&);
    // Does what has become possible. Returns false when it is over.
    bool advance();

private:
    struct Target {
        KnownProcess process;
        bool is_command = false;  // Whoever has started the job or the command reads its status.
        bool is_forced = false, is_signalled = false;
        bool is_awaited = false;  // It may be cleaning up.
    };

    void add_members();
    void list_targets();
    bool force_commands();
    bool terminate_newcomers();
    bool kill_rest(bool spares_commands);
    [[nodiscard]] bool is_supervised(HomePid) const;
    void order(HomePid, ExitOrder::Kind);
    void order_commands(ExitOrder::Kind);

    LossScope scope_;
    std::chrono::steady_clock::time_point began_ = std::chrono::steady_clock::now();
    JobProcesses processes_;
    std::vector<Target> targets_;  // Each parent precedes its children.
    std::vector<HomePid> lost_;
    std::optional<KnownProcess> reading_shell_;
};

}  // namespace omx
