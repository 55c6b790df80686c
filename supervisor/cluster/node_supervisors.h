// The leader's view of the job's supervisors by node. It starts one for a node that has none, and owns the requests
// that wait for that.
#pragma once
#include <map>

#include "supervisor/base/job_setup.h"
#include "supervisor/group/supervisor_group.h"

namespace omx {

class JobPolicy;

// The only argument of a supervisor that a leader starts.
constexpr std::string_view kMemberArgument = "--supervisor";

struct MemberOrder {
    // The order of its descriptors.
    enum Descriptor : uint8_t { messages, stats, trace, tie, table, door, channel, timeline };
    JobOptions options;
    NodeSpec node;
    std::string command_line, daemon;
    HomePid command;
    SupervisorId id = kLeader;
    pid_t leader = 0;
    bool is_listed = false, logs_stays = false, is_wide = false;
    RecoverMode recover{};
    Bytes settings;
    OMX_FIELDS(options, node, command_line, daemon, command, id, leader, is_listed, logs_stays, is_wide, recover,
               settings)
};

class NodeSupervisors {
public:
    // A worker has one thread, so a link serves this much load.
    static constexpr float kLoadPerLink = 32;

    NodeSupervisors(const JobSetup& setup, SupervisorGroup& group, JobPolicy& policy)
        : setup_(setup), group_(group), policy_(policy) {}

    // For the other nodes that --on names. It returns the errors.
    std::vector<std::string> start_listed();
    void on_find(SupervisorId from, const FindNode&);
    void on_started(SupervisorId, const Started&);

    // The supervisor that can take a task for that node at once.
    [[nodiscard]] std::optional<SupervisorId> ready_for(const std::string& address, bool needs_richer_cpus) const;
    // Starts one unless one is on its way. False if the node is barred.
    bool open_link(const NodeSpec&, double now);
    // The nodes that have refused a program or a link, or that are slow to answer.
    [[nodiscard]] std::vector<std::string> barred(double now) const;

private:
    struct Starting {
        NodeSpec node;
        double since = 0;
        std::vector<std::pair<SupervisorId, uint64_t>> requests;
    };
    struct Failure {
        double barred_until = 0;
        int in_a_row = 0;
    };
    void bar(const std::string& address);
    Result<SupervisorId> start(const NodeSpec&, bool is_listed);

    const JobSetup& setup_;
    SupervisorGroup& group_;
    JobPolicy& policy_;

    std::map<SupervisorId, Starting> starting_;
    std::map<std::string, Failure> failures_;
};

}  // namespace omx
