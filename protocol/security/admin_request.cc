#include "protocol/security/admin_request.h"

#include <poll.h>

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
    auto gate = reach_gate(std::move(socket), TlsContext::with_key(own.key, &own.admission), kForAdmin, own.cluster, {},
                           std::chrono::steady_clock::now() + kAdminPatience);
    if (!gate) return std::unexpected(gate.error());
    if (gate->admission.member != node) return fail(fmt::format("has left its address to {}", gate->admission.name));
    // A node that vanishes while a command waits is noticed by TCP.
    prepare_connection(gate->channel->fd(), kPatienceSeconds);
    return std::move(gate->channel);
}

// `pending` keeps what has arrived behind the line.
Result<std::string> next_admin_line(TlsChannel& channel, std::string& pending, int patience_ms) {
    for (std::array<char, kMaxGateLineBytes> text{};;) {
        if (auto end = pending.find('\n'); end != std::string::npos) {
            auto line = pending.substr(0, end);
            pending.erase(0, end + 1);
            return line.empty() ? fail("has sent an empty line") : Result<std::string>(line);
        }
        if (pending.size() > kMaxGateLineBytes) return fail("has sent a line that is too long");
        auto got = channel.receive(text.data(), text.size());
        if (got > 0) pending.append(text.data(), static_cast<size_t>(got));
        if (got <= 0 && got != -EAGAIN) return fail("has closed the connection");
        pollfd readable{channel.fd(), POLLIN, 0};
        if (got == -EAGAIN && poll(&readable, 1, patience_ms) == 0) return fail("did not answer in time");
    }
}

Result<std::string> ask_gate(TlsChannel& channel, const AdminRequest& request, std::string& pending) {
    OMX_TRY(send_line(channel, to_hex(request)));
    return next_admin_line(channel, pending, std::chrono::milliseconds(kAdminPatience).count());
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
    auto channel = reach_for_admin(std::move(socket), own, node);
    auto binding =
        channel ? (*channel)->export_secret(TlsChannel::Export::voucher_binding) : std::unexpected(channel.error());
    if (!binding) return std::unexpected(binding.error());
    std::string pending;
    auto line = ask_gate(**channel, AdminRequest::make(order, cluster, *binding), pending);
    if (line && line->front() != kGateAccepts) return fail("refuses: " + printable(line->substr(1)));
    if (!line) return std::unexpected(line.error());
    while ((line = next_admin_line(**channel, pending, -1))) {
        if (line->front() == kAdminStatus) return line->substr(1) == "0" ? 0 : 1;
        on_line(line->front(), printable(line->substr(1)));
    }
    return std::unexpected(Error{line.error().what, kOrderIsCutOff});
}

bool says_we_are_removed(UniqueFd socket, const MemberIdentity& own, const PublicKey& node) {
    auto channel = reach_for_admin(std::move(socket), own, node);
    std::string pending;
    return channel && ask_gate(**channel, {{std::string(AdminOrder::kCheckMembership)}}, pending).value_or("") ==
                          kGateRefuses + std::string(kCallerIsRemoved);
}

}  // namespace omx
