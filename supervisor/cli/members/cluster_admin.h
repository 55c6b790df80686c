// What the holder of the cluster key knows about the members, and how it gives their nodes orders.
#pragma once
#include "protocol/cluster/daemon_messages.h"
#include "protocol/security/admin_request.h"
#include "supervisor/cli/service/node_service.h"

namespace omx {

// The code of an error if the node is too old for an order.
constexpr int kOrderIsUnknown = ENOSYS;

class ClusterAdmin {
public:
    // Fails unless the cluster key is there.
    static Result<ClusterAdmin> open(const KeyStore&);

    // Those that are not removed.
    [[nodiscard]] const std::vector<Admission>& members() const { return members_; }
    // By its name, by at least eight digits of its key, or else by the ssh alias with which it was added.
    [[nodiscard]] Result<Admission> find(const std::string& which) const;
    // Each of them once, or all members if there is no name. This machine comes first.
    [[nodiscard]] Result<std::vector<Admission>> select(const std::vector<std::string>& names) const;
    [[nodiscard]] bool is_this_machine(const Admission& member) const { return member.member == own_.admission.member; }
    // Empty if this machine's node has not heard from it.
    [[nodiscard]] std::string address_of(const Admission&) const;
    // The places to try with ssh, in order.
    [[nodiscard]] std::vector<std::string> logins_of(const Admission&, ServiceKind) const;
    // Whether its machine says that nothing listens at its address.
    [[nodiscard]] bool is_down(const Admission&) const;

    // An order that fails there has explained itself through `on_line`, and gives an error without a text.
    // Its messages come without the name of the program.
    Status order(const Admission&, const AdminOrder&, const OnAdminLine& on_line) const;
    [[nodiscard]] Revocation revoke(const Admission& member) const { return Revocation::make(cluster_, member.member); }

private:
    ClusterAdmin(KeyStore store, SigningKey cluster, MemberIdentity own)
        : store_(std::move(store)), cluster_(std::move(cluster)), own_(std::move(own)) {}

    KeyStore store_;
    SigningKey cluster_;
    MemberIdentity own_;
    std::vector<Admission> members_;
    std::vector<MemberRow> heard_;
};

// Calls `work` for each index below `count`, for up to 32 at once.
void for_each_at_once(size_t count, const std::function<void(size_t)>& work);

}  // namespace omx
