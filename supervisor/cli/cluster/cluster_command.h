// `omxsup cluster`: founding a cluster, and admitting and removing its members.
#pragma once
#include <string>
#include <vector>

namespace omx {

struct ClusterOptions {
    enum class Action { init, add, token, list, remove, leave, logs, upgrade, start, stop, destroy };
    Action action = Action::list;
    std::vector<std::string> machines;  // Places to add, or the names of members.
    std::string name, listen;           // Of the first node, or the name that a token fixes.
    bool no_start = false, submit_only = false, json = false, force = false, system = false, restart = false,
         drain = false, follow = false, end_guests = false;
};

// Returns 0, or 125 after a line that says why.
int cluster_main(const ClusterOptions&);

struct NodeOptions;
// `omxsup node`, which first joins a cluster if it is given a token.
int join_and_run_node(const NodeOptions&);
// Says what would keep that from starting once the present node has stopped.
int check_node_main(const NodeOptions&);

}  // namespace omx
