// The leader's view of the job's supervisors by node. It starts one for a node that has none or whose links are full,
// and owns the requests that wait for that.
#pragma once
#include <map>

#include "supervisor/base/options/job_setup.h"
#include "supervisor/base/os/home_clocks.h"
#include "supervisor/job/balancing/link_load.h"
#include "supervisor/links/group/supervisor_group.h"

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
    JobIdentity identity;
    SaveSchedule saves;
    JobClocks clocks;
    std::vector<FileId> inherited_files;
};

class NodeSupervisors {
public:
    NodeSupervisors(const JobSetup& setup, SupervisorGroup& group, JobPolicy& policy)
        : setup_(setup), group_(group), policy_(policy) {}

    // For the other nodes that --on names. It returns the errors.
    std::vector<std::string> start_listed();
    void on_find(SupervisorId from, const FindNode&);
    void on_started(SupervisorId, const Started&);

    // The supervisor that can take a task for that node at once. If all are full, it starts one for later tasks.
    std::optional<SupervisorId> ready_for(const NodeSpec&, Newcomer);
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
    // Nobody waits for it, and its failure does not bar its node.
    struct FurtherLink {
        std::string address;
        double since = 0;
        UniqueFd ticket;
    };
    void add_link(const NodeSpec&);
    void bar(const std::string& address);
    Result<SupervisorId> start(const NodeSpec&, bool is_listed);

    const JobSetup& setup_;
    SupervisorGroup& group_;
    JobPolicy& policy_;

    std::map<SupervisorId, Starting> starting_;
    std::map<std::string, Failure> failures_;
    std::map<SupervisorId, FurtherLink> further_;
};

}  // namespace omx
