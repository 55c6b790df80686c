// What happens besides its end to a process that omxsup cannot keep alive (docs/internals/losses.md): it is reported,
// and may end its job. It owns whether the job is being killed, the lost processes that are still kept alive, and the
// cancellations. It may call the services.
#pragma once
#include <list>

#include "policy/rules/program_rules.h"
#include "protocol/cluster/node_control.h"
#include "protocol/event/alarm.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/lifecycle/tasks/loss_cancellation.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

struct LossesDeps {
    const JobSetup& setup_;
    Loop& loop_;
    SupervisorGroup& group_;
    ProcessTable& table_;
    JobReport& report_;
    JobPolicy& policy_;
};

class Losses : LossesDeps {
public:
    explicit Losses(const LossesDeps& deps) : LossesDeps(deps) {}

    // Null stands for an unknown process, to which only the rules for all programs apply.
    WhenLost rule_for(const DeputyProcess*);
    // Tells the job's caller and this machine's daemon. Returns the line for the process's own standard error.
    std::string report(const DeputyProcess&, const std::string& why);
    // The process has died with another supervisor.
    void report(const GuestNote&, bool ends_job);

    // For WhenLost::cancel. The deputy stays alive and takes no signal, until an ExitOrder ends it with that line.
    void hold(const DeputyProcess&, std::string line);
    [[nodiscard]] bool holds(const DeputyProcess&) const;
    // Returns its line, but only once.
    std::optional<std::string> release(const DeputyProcess&);
    void forget(HomePid pid) { held_.erase(pid); }
    // The leader cancels. Once it has died, each supervisor does so by itself.
    void request_cancellation(const Kinship& lost);
    void tell_canceller(const ExitNews&);
    void on_leader_end();
    void cancel_for(const Kinship& lost);
    void on_news(const ExitNews&);
    [[nodiscard]] bool is_cancelling() const { return !cancellations_.empty(); }
    // The child may have died with its supervisor, which the job's command must not learn first.
    void before_child_signal(const DeputyProcess& parent);

    // For WhenLost::job. It waits until the other supervisors have done their part, so that no parent goes on after
    // the loss.
    void kill_job();
    void on_kill_job();
    // In each turn of the loop, since processes may still be born or handed over.
    void tend();

private:
    std::string announce(const MoveEvent&, bool ends_job);
    [[nodiscard]] SupervisorId canceller() const;
    void advance_cancellations();
    void kill_processes(bool also_guests);

    std::optional<KnownProcess> command_ = KnownProcess::of(setup_.command);
    std::map<HomePid, std::optional<std::string>> held_;
    std::list<LossCancellation> cancellations_;
    Alarm next_advance_{loop_, [this] { advance_cancellations(); }};
    bool is_killing_job_ = false;
};

}  // namespace omx
