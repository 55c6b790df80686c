// Follows the tasks of a balanced job, and finds out what each new one needs. Each supervisor follows its own tasks,
// and the leader asks for their places. It owns the forecasts, and may call every component.
#pragma once
#include "supervisor/base/options/components.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/job/placement/forecasts.h"
#include "supervisor/job/placement/task_starts.h"

namespace omx {

struct DispatcherDeps {
    const JobSetup& setup_;
    SupervisorGroup& group_;
    Tasks& tasks_;
    ProcessTable& table_;
    JobPolicy& policy_;
    GroupRole& role_;
    TaskStarts& starts_;
};

class Dispatcher : DispatcherDeps, DeputyNames {
public:
    explicit Dispatcher(const DispatcherDeps& deps) : DispatcherDeps(deps) {}

    void join(MigrationRegistry&);
    // The child is at its first stop. Returns true if it is held there.
    bool on_fork_at_home(HomePid parent, Process& child);
    void on_exec(Process&, const std::string& program);
    // `run` is what the process has used on nodes, apart from its CPU time.
    void on_exit(const Process&, ProgramRun run);
    void on_task_ended(const TaskEnded&);
    void on_sampled(const Report&, const ReportDetails&);
    // Guesses from running tasks, and passes what is new on to the requests of those that are held.
    void renew_forecasts();
    [[nodiscard]] bool holds(HomePid pid) const { return starts_.queue().held().contains(pid); }

    [[nodiscard]] QueueStanding standing_of(HomePid) const;
    // For a restored job. A task that was waiting is held at its first stop, if `holds_again` returns true then.
    void resume_queue();
    bool holds_again(Process&);

    bool keeps_guest(Process&);
    Destination choose(Process&);

private:
    void report(const std::optional<TaskEnded>&);
    void free_place_of(HomePid);
    void recall_dispatcher(HomePid);
    void guess_from_running();
    [[nodiscard]] bool is_rank(HomePid) const;
    std::optional<ProgramRun> forecast_for(const Process&, const TaskRecord&);
    // Empty if the task is known to be too small for the queue.
    std::optional<TaskRequest> request_for(Process&);
    void note_forecast(HomePid, const std::optional<TaskRequest>&);
    bool enqueue(Process&);
    bool enqueue_again(Process&, bool has_begun);

    Forecasts forecasts_{forecast_file()};
    std::set<uint64_t> kinds_;   // Of the unknown tasks that have begun.
    std::set<HomePid> exiting_;  // Tasks at home, which hold their memory until they are gone.
    std::set<HomePid> to_hold_again_;
    bool has_new_forecast_ = false;
    double next_save_ = 0, next_guess_ = 0;
};

}  // namespace omx
