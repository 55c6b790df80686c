// Connects a job to the balancer. It owns the BalancerClient, and may call every component.
#pragma once
#include <vector>

#include "supervisor/cluster/balancer_client.h"

namespace omx {

class Control;
struct DeputyProcess;
class Detacher;
class Evictions;
class FileServer;
class IncomingMigration;
struct JobSetup;
struct JobStats;
class MetadataServer;
class MigrationRequests;
class NodeSession;
class OldCopies;
class OutgoingMigration;
class JobPolicy;
class ProcessTable;
class RelayMigration;
class Residents;
class Termination;

class JobBalancing {
public:
    JobBalancing(const JobSetup& setup, Loop& loop, Link& link, Control& control, JobStats& stats, Residents& residents,
                 ProcessTable& table, JobPolicy& policy, NodeSession& session, OldCopies& old_copies,
                 MigrationRequests& requests, FileServer& file_server, MetadataServer& metadata,
                 Termination& termination, Detacher& detacher, OutgoingMigration& outgoing, IncomingMigration& incoming,
                 RelayMigration& relay, Evictions& evictions)
        : setup_(setup),
          loop_(loop),
          link_(link),
          control_(control),
          stats_(stats),
          residents_(residents),
          table_(table),
          policy_(policy),
          session_(session),
          old_copies_(old_copies),
          requests_(requests),
          file_server_(file_server),
          metadata_(metadata),
          termination_(termination),
          detacher_(detacher),
          outgoing_(outgoing),
          incoming_(incoming),
          relay_(relay),
          evictions_(evictions) {}

    void start_balancing(const std::string& daemon);
    void on_program_started(DeputyProcess&);
    void on_program_ending(const DeputyProcess&);
    void on_node_ending(bool only_expels);
    // A lock does not hold a process on a node that evicts it.
    [[nodiscard]] bool is_locked(const DeputyProcess&) const;
    void unpin(uint64_t client, const AskFrame&);
    bool has_balancer() const { return balancer_ != nullptr; }
    // Only with a balancer.
    const std::string& daemon_socket() const { return balancer_->daemon(); }
    bool answers_balancer(uint64_t query, std::string_view text) {
        return balancer_ && balancer_->on_answer(query, text);
    }
    void note_link_used() {
        if (balancer_) balancer_->link_has_been_used();
    }

private:
    std::vector<BalancedProcess> balanced_processes() const;
    std::string node_as_numbers() const;
    uint64_t call_bytes() const;
    bool is_balanced_job() const;
    void drop_idle_link();

    const JobSetup& setup_;
    Loop& loop_;
    Link& link_;
    Control& control_;
    JobStats& stats_;
    Residents& residents_;
    ProcessTable& table_;
    JobPolicy& policy_;
    NodeSession& session_;
    OldCopies& old_copies_;
    MigrationRequests& requests_;
    FileServer& file_server_;
    MetadataServer& metadata_;
    Termination& termination_;
    Detacher& detacher_;
    OutgoingMigration& outgoing_;
    IncomingMigration& incoming_;
    RelayMigration& relay_;
    Evictions& evictions_;

    std::unique_ptr<BalancerClient> balancer_;
};

}  // namespace omx
