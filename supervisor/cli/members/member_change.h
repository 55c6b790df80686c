// Both ends of a NodeChange on another member. It goes by an order where that is possible, and else by ssh.
#pragma once
#include "supervisor/cli/members/cluster_admin.h"
#include "supervisor/cli/service/node_change.h"

namespace omx {

// The mode of the far end (remote/daemon/main/ssh_node.h).
constexpr std::string_view kSshChange = "change";

struct SshChangeRequest {
    static constexpr uint16_t kVersion = 1;
    uint16_t version = kVersion;
    PublicKey member{};  // Any other machine is left alone.
    NodeChange change;
};

struct MemberChange {
    NodeChange change;
    ServiceKind service = ServiceKind::personal;
    bool may_prompt = true;
    OnProgress on_progress;
};

// As `change_node`. The error is a login failure if the machine could not be asked.
Result<std::string> change_member(const ClusterAdmin&, const Admission&, const MemberChange&);

int ssh_change_main(std::string_view service);
// None if the verb of an AdminOrder asks for something else.
std::optional<NodeChange> change_ordered_by(std::string_view verb);

}  // namespace omx
