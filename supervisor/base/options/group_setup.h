// What a supervisor needs to take part in its job's group (supervisor/links/group/supervisor_group.h).
#pragma once
#include <sys/types.h>

#include "protocol/base/unique_fd.h"
#include "protocol/wire/codec.h"

namespace omx {

// A supervisor's row in the table of its group.
using SupervisorId = uint32_t;
constexpr SupervisorId kLeader = 0;

// Without descriptors it describes a job's first supervisor.
struct GroupSetup {
    UniqueFd table, door, channel;
    SupervisorId id = kLeader;
    pid_t leader = 0;
    bool is_listed = false;  // Its node is one of several that --on names.
};

// One end of a private connection between two supervisors. `parcels` is a SEQPACKET socket.
struct PeerConnection {
    UniqueFd stream, parcels;
};

// A node, and the terms on which a link to it is opened.
// What a link to a node is sought for. A relative may share much memory with other processes.
enum class Newcomer : uint8_t { new_program, migrant, relative };

struct NodeSpec {
    std::string address;
    bool is_named_by_user = false;  // Only then may the link be plain although this machine has a key.
    bool own_user_only = false;
    bool allows_richer_cpus = false;
    bool trusts_other_users = false;
};

}  // namespace omx
