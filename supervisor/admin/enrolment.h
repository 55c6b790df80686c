// The three ways in which a machine becomes a member: it founds the cluster, is added over ssh, or shows a token. Its
// key is made on the machine itself and never leaves it.
#pragma once
#include "protocol/security/key_store.h"
#include "supervisor/admin/node_service.h"

namespace omx {

// The mode of the far end (remote/daemon/ssh_node.h) in `omxsup cluster add`.
constexpr std::string_view kSshAdmit = "admit";

// An empty name stands for the host's.
Result<Admission> found_cluster(const KeyStore&, const std::string& name);

struct AddedMachine {
    Admission admission;
    std::string address;  // Of its node, or empty if that is not known.
    std::string runs;     // How its node runs.
    std::string host;     // The name that its node shows, which may be another member's too.
};
struct AddOptions {
    MemberRole role = MemberRole::node;
    ServiceKind service = ServiceKind::personal;
    bool restarts = false;  // A node that runs there already is replaced by this program.
    uint16_t port = 0;      // Of this machine's node.
};
Result<AddedMachine> add_over_ssh(const KeyStore&, const std::string& place, const AddOptions&);
int ssh_admit_main(std::string_view service);

// In a process of its own, so that the caller, which is about to be a daemon, never knows the key.
Status join_with_token(const KeyStore&, const std::vector<std::string>& members, const std::string& token,
                       const std::string& name);

}  // namespace omx
