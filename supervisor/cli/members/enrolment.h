// How a machine becomes a member by its own command: it founds the cluster, or shows a token. Its key is made on the
// machine itself and never leaves it. ssh_enrolment.h has the third way.
#pragma once
#include "protocol/security/key_store.h"

namespace omx {

// An empty name stands for the host's.
Result<Admission> found_cluster(const KeyStore&, const std::string& name);

// In a process of its own, so that the caller, which is about to be a daemon, never knows the key. A new member stores
// `options` for its node.
Status join_with_token(const KeyStore&, const std::vector<std::string>& members, const std::string& token,
                       const std::string& name, const std::vector<std::string>& options);

// Release 0.2.0 let all machines with the same home directory use the key of the first, and did not record which that
// was.
bool has_another_machines_key(const KeyStore&);

}  // namespace omx
