#include "protocol/security/admin_request.h"

#include "protocol/security/hex.h"

namespace omx {

namespace {

constexpr std::string_view kOrders = "admin order 1";
constexpr std::chrono::seconds kAdminPatience{10};

Bytes signed_part(const AdminOrder& order, const Secret& binding) {
    auto bytes = to_bytes(binding), rest = to_bytes(order);
    bytes.insert(bytes.end(), rest.begin(), rest.end());
    return bytes;
}

Result<std::unique_ptr<TlsChannel>> reach_for_admin(UniqueFd socket, const MemberIdentity& own, const PublicKey& node) {
    auto gate = OMX_VALUE(reach_gate(std::move(socket), TlsContext::with_key(own.key, &own.admission), kForAdmin,
                                     own.cluster, {}, std::chrono::steady_clock::now() + kAdminPatience));
    if (gate.admission.member != node) return fail(fmt::format("has left its address to {}", gate.admission.name));
    // A node that vanishes while a command waits is noticed by TCP.
    prepare_connection(gate.channel->fd(), kPatienceSeconds);
    return std::move(gate.channel);
}

Result<std::string> ask_gate(TlsChannel& channel, const AdminRequest& request, std::string& pending) {
    OMX_TRY(send_line(channel, to_hex(request)));
    return await_answer(channel, pending, deadline_in(kAdminPatience));
}

}  // namespace

AdminRequest AdminRequest::make(AdminOrder order, const SigningKey& cluster, const Secret& binding) {
    auto signature = cluster.sign(kOrders, signed_part(order, binding));
    return {std::move(order), signature};
}

bool AdminRequest::is_from(const PublicKey& cluster, const Secret& binding) const {
    return is_signed_by(cluster, kOrders, signed_part(order, binding), signature);
}

Result<int> send_admin_order(UniqueFd socket, const MemberIdentity& own, const SigningKey& cluster,
                             const PublicKey& node, const AdminOrder& order, const OnAdminLine& on_line) {
    const auto channel = OMX_VALUE(reach_for_admin(std::move(socket), own, node));
    const auto binding = OMX_VALUE(channel->export_secret(TlsChannel::Export::voucher_binding));
    std::string pending;
    OMX_TRY(ask_gate(*channel, AdminRequest::make(order, cluster, binding), pending));
    for (;;) {
        auto line = await_line(*channel, pending, Deadline::max());
        if (!line) return std::unexpected(Error{line.error().what, kOrderIsCutOff});
        if (line->front() == kAdminStatus) return line->substr(1) == "0" ? 0 : 1;
        on_line(line->front(), printable(line->substr(1)));
    }
}

bool says_we_are_removed(UniqueFd socket, const MemberIdentity& own, const PublicKey& node) {
    auto channel = reach_for_admin(std::move(socket), own, node);
    std::string pending;
    if (!channel) return false;
    const auto answer = ask_gate(**channel, {{std::string(AdminOrder::kCheckMembership)}}, pending);
    return !answer && answer.error().what == fmt::format("refuses: {}", kCallerIsRemoved);
}

}  // namespace omx
