// What happens besides its end to a process that omxsup cannot keep alive (docs/internals/rejoin.md): it is reported,
// and may end its job. It owns whether the job is being killed, and may call the services.
#pragma once
#include "policy/rules/program_rules.h"
#include "protocol/cluster/node_control.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

struct LossesDeps {
    const JobSetup& setup_;
    SupervisorGroup& group_;
    Residents& residents_;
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
    void report(const GuestNote&);

    // Waits until the other supervisors have done their part, so that no parent goes on after the loss.
    void kill_job();
    void on_kill_job();
    // In each turn of the loop, since processes may still be born or handed over.
    void tend();

private:
    std::string announce(const MoveEvent&, bool ends_job);
    void kill_processes(bool also_guests);

    bool is_killing_job_ = false;
};

}  // namespace omx
