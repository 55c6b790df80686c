// Applies the policy to a job's processes. It owns the job's last good policy. It may call the services, and reaches
// higher layers only through its hook.
#pragma once
#include <set>

#include "policy/rules/program_rules.h"
#include "protocol/event/alarm.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

// Why the policy does not let a running process go to that node. Empty: it does.
std::string why_forbidden(const Policy&, HomePid, Steering, const NodeName&);

// Carries out the text of a `steer` request: lock, unlock, cpu, io, none, "memory BYTES", or nothing.
Status steer(Steering&, std::string_view order);

struct JobPolicyDeps {
    const JobSetup& setup_;
    Loop& loop_;
    ProcessTable& table_;
    DeputyInjector& injector_;
    JobReport& report_;
};

class JobPolicy : JobPolicyDeps {
public:
    explicit JobPolicy(const JobPolicyDeps&);

    // Otherwise the files are read once a second at most.
    void reread();
    [[nodiscard]] const JobRules& rules() const { return rules_; }

    // At PTRACE_EVENT_EXEC, before on_exec. As find_granted_files, for the rules of the new program.
    std::shared_ptr<void> prepare_for_exec(const DeputyProcess&, std::function<void()> done);
    enum class AfterExec { at_event, at_call_end, gone };
    // At PTRACE_EVENT_EXEC. It confines the new program if a rule asks for that, and says where that has left it.
    AfterExec on_exec(DeputyProcess&, bool is_closed);

    // Empty if it may go to that node, or by default to the job's.
    std::string why_not_to(DeputyProcess&, const std::optional<NodeName>& = {});
    // By --recover, or else by the policy.
    RecoverMode recover_mode_of(DeputyProcess&);
    PlacementRules for_balancer(DeputyProcess&);

private:
    bool has_rules();
    ProgramRules rules_of(DeputyProcess&) const;
    [[nodiscard]] NodeName own_node() const;
    bool fits_budgets(DeputyProcess&, const PlacementRules&);
    void recall_forbidden();

    JobRules rules_;
    double read_at_;
    std::string last_said_;
    std::set<HomePid> recalled_;
    Alarm next_look_;
};

}  // namespace omx
