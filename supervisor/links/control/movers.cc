#include "supervisor/links/control/movers.h"

#include <unistd.h>

#include <algorithm>
#include <vector>

#include "policy/files/policy_files.h"
#include "supervisor/base/slow_io/served_settings.h"
#include "protocol/base/unix_socket.h"

namespace omx {

namespace {

std::vector<gid_t> groups_of(int socket, gid_t primary) {
    std::vector<gid_t> groups(1 << 16);
    socklen_t bytes = static_cast<socklen_t>(groups.size() * sizeof(gid_t));
    if (getsockopt(socket, SOL_SOCKET, SO_PEERGROUPS, groups.data(), &bytes) < 0) bytes = 0;
    groups.resize(bytes / sizeof(gid_t));
    groups.push_back(primary);
    return groups;
}

}  // namespace

Result<Standing> standing_of(int socket) {
    auto peer = OMX_VALUE(peer_credentials(socket));
    if (peer.uid == geteuid() || peer.uid == 0) return Standing::owner;
    auto loaded = current_policy();
    if (!loaded.mistake.empty()) return fail("it is another user's, whose policy file is wrong (`omxsup policy check` tells that user more)");
    auto groups = groups_of(socket, peer.gid);
    for (auto gid : mover_groups(loaded.policy))
        if (std::ranges::count(groups, gid)) return Standing::mover;
    return fail("it is another user's, whose policy (movers in " + loaded.user_path + ") doesn't let you move it");
}

}  // namespace omx
