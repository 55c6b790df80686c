// The gate is a process beside the daemon that alone reads the machine's key (docs/internals/security.md). Workers are
// forks of the daemon, so the daemon must not know it. The gate makes the TLS handshakes, and hands back only the
// connections of members.
#pragma once
#include <chrono>

#include "protocol/base/unique_fd.h"
#include "protocol/security/gossip_seal.h"

namespace omx {

constexpr size_t kMaxHandshakes = 256;
constexpr std::chrono::seconds kHandshakePatience{10};

// Whose job it is: a member's, or that of a user for whom a member vouches.
struct JobOwner {
    static constexpr uint32_t kMemberItself = ~0U;  // No user has this number.
    PublicKey member{};
    uint32_t uid = kMemberItself;
    std::string name;  // The member's.

    bool operator==(const JobOwner&) const = default;
};

// The gate's first message to the daemon is a Result of this. Each later one is a JobOwner, with the job's socket and a
// pipe that holds the job's LinkKey.
struct GateGreeting {
    PublicKey cluster{};
    GossipCredential credential;
};

// Takes connections from `daemon` until that is closed, and returns the exit status. If the key files are served, the
// daemon also sends each new KeyReading, as a long message.
int run_gate(UniqueFd daemon, const PublicKey& gossip_key, bool keys_are_served);

}  // namespace omx
