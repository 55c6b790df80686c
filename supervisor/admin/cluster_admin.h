// What the holder of the cluster key knows about the members, and how it gives their nodes orders.
#pragma once
#include "protocol/cluster/daemon_messages.h"
#include "protocol/security/admin_request.h"

namespace omx {

class ClusterAdmin {
public:
    // Fails unless the cluster key is there.
    static Result<ClusterAdmin> open(const KeyStore&);

    // Those that are not removed.
    [[nodiscard]] const std::vector<Admission>& members() const { return members_; }
    // By its name, or by at least eight digits of its key.
    [[nodiscard]] Result<Admission> find(const std::string& which) const;
    [[nodiscard]] bool is_this_machine(const Admission& member) const { return member.member == own_.admission.member; }
    // Empty if this machine's node has not heard from it.
    [[nodiscard]] std::string address_of(const Admission&) const;

    // An order that fails there has explained itself through `on_line`, and gives an error without a text.
    Status order(const Admission&, const AdminOrder&, const OnAdminLine& on_line) const;
    [[nodiscard]] Revocation revoke(const Admission& member) const { return Revocation::make(cluster_, member.member); }

private:
    ClusterAdmin(SigningKey cluster, MemberIdentity own) : cluster_(std::move(cluster)), own_(std::move(own)) {}

    SigningKey cluster_;
    MemberIdentity own_;
    std::vector<Admission> members_;
    std::vector<MemberRow> heard_;
};

// Calls `work` for each index below `count`, for up to 32 at once.
void for_each_at_once(size_t count, const std::function<void(size_t)>& work);

}  // namespace omx
