// `omxsup cluster`: founding a cluster, and admitting and removing its members.
#pragma once
#include "protocol/security/admission.h"
#include "supervisor/cli/service/node_service.h"

namespace omx {

struct ClusterOptions {
    enum class Action { init, add, token, list, remove, leave, logs, upgrade, start, stop, destroy };
    Action action = Action::list;
    std::vector<std::string> machines;  // Places to add, or the names of members.
    std::string name, listen;           // Of the first node, or the name that a token fixes.
    bool no_start = false, submit_only = false, json = false, force = false, system = false, restart = false,
         drain = false, follow = false, end_guests = false;

    [[nodiscard]] ServiceKind service() const { return system ? ServiceKind::system : ServiceKind::personal; }
    [[nodiscard]] MemberRole role() const { return submit_only ? MemberRole::submit : MemberRole::node; }
};

Status run_command(const ClusterOptions&);

struct NodeOptions;
// `omxsup node`, which first joins a cluster if it is given a token.
Result<int> run_command(const NodeOptions&);
// Says what would keep that from starting once the present node has stopped.
Status check_node(const NodeOptions&);

}  // namespace omx
