// The commands that watch and steer jobs and nodes, each with its options. An error becomes one line and the status
// 125.
#pragma once
#include <sys/types.h>

#include <vector>

#include "protocol/base/result.h"
#include "supervisor/base/options/run_options.h"

namespace omx {

struct NodeChoice {
    std::string node;  // A member, instead of this machine.
    bool all = false, system = false;

    [[nodiscard]] bool is_local() const { return node.empty() && !all; }
};

struct PsOptions {
    bool json = false;
    bool wide = false;  // --long
    bool lists_guests = false;
    NodeChoice where;  // Of those guests.
};
Status run_command(const PsOptions&);
Status list_guests(const PsOptions&);

struct TopOptions {
    bool once = false, json = false;
    std::string sort = "pid", filter;
};
Status run_command(const TopOptions&);

struct NodesOptions {
    bool json = false, cpus = false, allows_richer_cpus = false;
};
Status run_command(const NodesOptions&);

struct WhyOptions {
    pid_t pid = 0;
    bool json = false;
};
Status run_command(const WhyOptions&);

struct EventsOptions {
    bool follow = false, json = false;
};
Status run_command(const EventsOptions&);

struct CtlOptions {
    std::string verb = "status";
    bool json = false;
    NodeChoice where;
};
Status run_command(const CtlOptions&);

struct LockOptions {
    pid_t pid = 0;
    std::string verb;
};
Status run_command(const LockOptions&);

struct CheckpointOptions {
    pid_t pid = 0;
    bool json = false;
};
Status run_command(const CheckpointOptions&);

struct JobsOptions {
    std::string job;  // Empty: a list.
    bool all = false, json = false;
};
Status run_command(const JobsOptions&);

struct CancelOptions {
    std::vector<std::string> jobs;
    unsigned kill_after_s = kDefaultKillAfterS;
};
Status run_command(const CancelOptions&);

struct GiveUpOptions {
    std::string node;
    bool is_forced = false;
};
Status run_command(const GiveUpOptions&);

struct SaveOptions {
    std::string job, file;
    bool ends_job = false, includes_secrets = false;
};
Status run_command(const SaveOptions&);

struct PolicyOptions {
    std::string verb = "show", subject;
    bool json = false;
};
// `check` gives 1 if it has found a mistake.
Result<int> run_command(const PolicyOptions&);

struct DoctorOptions {
    std::string node;  // Empty: this machine only.
    bool json = false;
};
// It gives 1 if something that omxsup needs is missing.
int run_command(const DoctorOptions&);

// The saver, which a supervisor starts for `run --save-to`.
int saver_main();
// What a node's gate runs for the holder of the cluster key.
Status carry_out_order(const std::string& verb);
// Prints the words, with :pid, :place and :member replaced by what there is.
int complete_main(const std::vector<std::string>& words);

// What several of them show.
class Json;
struct NodeRow;
struct NodeStatus;
// This machine comes first.
void sort_nodes(std::vector<NodeRow>&);
Json json_of(const std::vector<NodeRow>&);
Json json_of(const NodeStatus&);
std::string summary_of(const NodeStatus&);

}  // namespace omx
