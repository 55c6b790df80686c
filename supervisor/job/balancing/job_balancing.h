// Connects a job to the balancer. It owns the BalancerClient, and may call every component.
#pragma once
#include <vector>

#include "supervisor/base/options/components.h"
#include "supervisor/job/balancing/balancer_client.h"

namespace omx {

struct DeputyProcess;

struct JobBalancingDeps {
    JobSetup& setup_;
    Loop& loop_;
    Link& link_;
    Control& control_;
    JobStats& stats_;
    Tasks& tasks_;
    ProcessTable& table_;
    JobPolicy& policy_;
    NodeSession& session_;
    GuestActivity& activity_;
    Detacher& detacher_;
    OutgoingMigration& outgoing_;
    Evictions& evictions_;
    GroupRole& role_;
    MoveOrders& orders_;
    Dispatcher& dispatcher_;
    const ExposureWatch& exposures_;
};

class JobBalancing : JobBalancingDeps {
public:
    explicit JobBalancing(const JobBalancingDeps& deps) : JobBalancingDeps(deps) {}

    void join(MigrationRegistry&);
    // It does nothing the second time.
    void start_balancing(const std::string& daemon);
    void on_program_ending(const DeputyProcess&);
    void on_node_ending(bool only_expels);
    // A lock does not hold a process on a node that evicts it.
    [[nodiscard]] bool is_locked(const DeputyProcess&) const;
    void unpin(uint64_t client, const AskFrame&);
    [[nodiscard]] bool has_balancer() const { return balancer_ != nullptr; }
    bool answers_balancer(uint64_t query, std::string_view text, uint32_t traps) {
        return balancer_ && balancer_->on_answer(query, text, traps);
    }
    void tell_balancer(const MoveOutcome& outcome) {
        if (balancer_) balancer_->tell({outcome});
    }

private:
    [[nodiscard]] std::vector<BalancedProcess> balanced_processes() const;
    [[nodiscard]] std::string node_as_numbers() const;
    [[nodiscard]] uint64_t call_bytes() const;
    void on_proposal(const Proposal&);

    std::unique_ptr<BalancerClient> balancer_;
};

}  // namespace omx
