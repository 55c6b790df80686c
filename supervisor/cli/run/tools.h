// The commands that watch and steer a cluster. Each returns 0, or 125 after one line that says why.
#pragma once
#include <sys/types.h>

#include <string>
#include <vector>

namespace omx {

class Json;

struct PolicyOptions {
    std::string verb = "show", subject;
    bool json = false;
};
// `check` returns 1 if it has found a mistake.
int policy_main(const PolicyOptions&);

struct TopOptions {
    bool once = false, json = false;
    std::string sort = "pid", filter;
};
int top_main(const TopOptions&);

struct NodeChoice {
    std::string node;  // A member, instead of this machine.
    bool all = false, system = false;

    [[nodiscard]] bool is_local() const { return node.empty() && !all; }
};

// `omxsup ps --guests`.
struct GuestsOptions {
    bool json = false;
    NodeChoice where;
};
int guests_main(const GuestsOptions&);

// What a node's gate runs for the holder of the cluster key.
int order_main(const std::string& verb);

struct CtlOptions {
    std::string verb = "status";
    bool json = false;
    NodeChoice where;
};
int ctl_main(const CtlOptions&);
struct NodeStatus;
Json json_of(const NodeStatus&);
std::string summary_of(const NodeStatus&);

struct LockOptions {
    pid_t pid = 0;
    std::string verb;
};
int lock_main(const LockOptions&);

struct CheckpointOptions {
    pid_t pid = 0;
    bool json = false;
};
int checkpoint_main(const CheckpointOptions&);

struct EventsOptions {
    bool follow = false, json = false;
};
int events_main(const EventsOptions&);

// Prints the words, with :pid, :place and :member replaced by what there is.
int complete_main(const std::vector<std::string>& words);

}  // namespace omx
