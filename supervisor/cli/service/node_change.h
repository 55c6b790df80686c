// Starts or stops this machine's node, or ends its membership, for `cluster start`, `stop` and `destroy`.
#pragma once
#include "protocol/security/key_store.h"
#include "supervisor/cli/service/node_drain.h"

namespace omx {

struct NodeChange {
    enum class Action : uint8_t { start, stop, leave };
    Action action = Action::start;
    StuckGuests stuck = StuckGuests::keep;
    bool operator==(const NodeChange&) const = default;
};

// These follow a member's name.
constexpr const char* kIsStopped = "is stopped";
constexpr const char* kIsStoppedAlready = "is stopped already";
constexpr const char* kHasLeft = "has left the cluster";
// The last progress of a machine that leaves. The end of its node may cut off any later word.
constexpr const char* kKeysAreDeleted = "its keys are deleted";

// Returns such a phrase.
Result<std::string> change_node(const KeyStore&, ServiceKind, NodeChange, const OnProgress&);

// Afterwards the machine is in no cluster.
Status delete_keys(const KeyStore&, ServiceKind);

}  // namespace omx
