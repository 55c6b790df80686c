// The user's policy and keys, as a supervisor may know them. Local files are read at each question. If any is served, a
// file thread reads them each second, and the answers come from its last result (docs/internals/file-servers.md).
#pragma once
#include "policy/files/policy_files.h"
#include "protocol/security/key_store.h"

namespace omx {

// A supervisor calls this before it traces a process. Any other process reads the files at each question.
void read_settings_before_tracing();
// For a supervisor that this one starts, which then need not wait for the server. Empty if the settings are local.
Bytes served_settings_snapshot();
void inherit_served_settings(View snapshot);
// In the supervisor's loop.
void follow_served_settings();

LoadedPolicy current_policy();

struct ClusterKeys {
    std::filesystem::path directory;
    std::optional<Result<MemberIdentity>> identity;  // Empty if this machine is no member.
    Result<std::vector<Revocation>> revocations;
    Result<std::vector<std::string>> addresses;
};
ClusterKeys current_keys();
Result<std::vector<Revocation>> current_revocations();
// As KeyStore::add_address. A failure only costs the memory of this address.
void remember_member_address(const ClusterKeys&, const std::string& address);

}  // namespace omx
