// Keeps the users of a system service from seeing or steering each other's processes through its balancer. It owns the
// record of which user was asked to make which move.
#pragma once
#include <functional>
#include <map>
#include <optional>

#include "protocol/cluster/daemon_messages.h"

namespace omx {

// None if the process has ended, or /proc hides it.
std::optional<uid_t> owner_of_process(int32_t pid);

class ClientRights {
public:
    static constexpr size_t kMaxMoves = 4096;
    using OwnerOf = std::function<std::optional<uid_t>(int32_t pid)>;

    // `daemon` and root may do everything.
    ClientRights(uid_t daemon, OwnerOf owner_of) : daemon_(daemon), owner_of_(std::move(owner_of)) {}

    void note_proposal(uid_t, uint64_t move);
    // Leaves out what concerns other users' processes.
    [[nodiscard]] DaemonMessage restricted(uid_t, DaemonMessage) const;

private:
    uid_t daemon_;
    OwnerOf owner_of_;
    std::map<uint64_t, uid_t> moves_;
};

}  // namespace omx
