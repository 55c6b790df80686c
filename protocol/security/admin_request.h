// How the holder of the cluster key steers another member's node through its gate (docs/internals/security.md).
#pragma once
#include <functional>

#include "protocol/security/handshakes.h"

namespace omx {

struct AdminOrder {
    static constexpr std::string_view kLogs = "logs", kFollowLog = "follow";
    // Each line of its output is a GuestRow in hexadecimal.
    static constexpr std::string_view kGuests = "guests";
    // If these succeed, the connection may end with the node. The forced ones end guests that cannot leave.
    static constexpr std::string_view kStop = "stop", kLeave = "leave", kForcedStop = "forcestop",
                                      kForcedLeave = "forceleave";
    // It needs no signature. The gate accepts it if the caller is a member, and does nothing.
    static constexpr std::string_view kCheckMembership = "check-membership";
    std::string verb;  // One of those, or a verb of `omxsup ctl`.
    bool json = false;
};

// The signature covers a value from the TLS connection, so it is worthless on any other.
struct AdminRequest {
    AdminOrder order;
    Signature signature{};

    static AdminRequest make(AdminOrder, const SigningKey& cluster, const Secret& binding);
    [[nodiscard]] bool is_from(const PublicKey& cluster, const Secret& binding) const;
};

// When the gate has accepted, each line begins with one of these. The last one holds the command's exit status.
constexpr char kAdminOutput = '1', kAdminMessage = '2', kAdminStatus = '=';
// The gate's reason for refusing a key that is revoked.
constexpr std::string_view kCallerIsRemoved = "the caller has been removed from the cluster";

// The code of an error if the node has accepted an order, and has then closed the connection.
constexpr int kOrderIsCutOff = ECONNABORTED;

using OnAdminLine = std::function<void(char kind, std::string_view text)>;

// Waits for as long as the command runs, and returns its exit status. The errors continue a sentence about the node.
Result<int> send_admin_order(UniqueFd, const MemberIdentity& own, const SigningKey& cluster, const PublicKey& node,
                             const AdminOrder&, const OnAdminLine&);
// True only if the member with the key `node` says so.
bool says_we_are_removed(UniqueFd, const MemberIdentity& own, const PublicKey& node);

}  // namespace omx
