#include "protocol/security/handshakes.h"

#include "protocol/security/hex.h"
#include "protocol/security/voucher.h"

namespace omx {

namespace {

constexpr std::chrono::seconds kJoinPatience{10};

TlsChannel::Made shake_hands(UniqueFd socket, const Result<TlsContext>& context, std::string_view purpose,
                             Deadline deadline) {
    auto channel = context ? TlsChannel::with_key(std::move(socket), *context, TlsSide::client, purpose)
                           : std::unexpected(context.error());
    if (!channel) return fail("can't be reached: " + channel.error().what);
    auto shaken = (*channel)->shake_hands_until(deadline);
    if (shaken) return channel;
    if (shaken.error().code == ETIMEDOUT) return fail("did not answer in time");
    return std::unexpected(Error{fmt::format("has shown no key ({})", shaken.error().what), kSpeaksNoTls});
}

// OpenSSL cannot hand a connection to another process, so the gate and the worker each make a handshake.
Result<std::unique_ptr<Channel>> reach_worker(TlsChannel& gate, const Admission& node, Deadline deadline,
                                              unsigned patience_s) {
    if (node.role != MemberRole::node) return fail("is admitted only to submit jobs");
    std::string pending;
    OMX_TRY(await_answer(gate, pending, deadline));
    auto secret = gate.export_secret();
    auto link = secret ? TlsChannel::with_secret(gate.release(), {*secret, node.member}, TlsSide::client,
                                                 kFirstConnection, patience_s)
                       : std::unexpected(secret.error());
    auto shaken = link ? (*link)->shake_hands_until(deadline) : std::unexpected(link.error());
    if (!shaken)
        return fail((shaken.error().code == kRefusedInPlain ? "refuses: " : "did not start the job: ") +
                    shaken.error().what);
    return std::move(*link);
}

}  // namespace

Result<ReachedGate> reach_gate(UniqueFd socket, const Result<TlsContext>& context, std::string_view purpose,
                               const PublicKey& cluster, std::span<const Revocation> revocations, Deadline deadline) {
    auto channel = OMX_VALUE(shake_hands(std::move(socket), context, purpose, deadline));
    const auto peer = OMX_VALUE(channel->peer());
    auto admission = OMX_VALUE(peer.admitted_by(cluster, revocations));
    return ReachedGate{std::move(channel), std::move(admission)};
}

Status send_line(TlsChannel& channel, std::string_view text) {
    auto line = std::string(text.substr(0, kMaxGateLineBytes - 1)) + '\n';
    iovec piece{line.data(), line.size()};
    if (channel.send(&piece, 1) != std::ssize(line) || channel.holds_unsent()) return fail("has closed the connection");
    return {};
}

Result<bool> receive_line(TlsChannel& channel, std::string& line) {
    std::array<char, kMaxGateLineBytes> text{};
    auto got = channel.receive(text.data(), text.size());
    if (got == -EAGAIN) return false;
    if (got <= 0) return fail("the connection has ended");
    line.append(text.data(), static_cast<size_t>(got));
    if (line.size() > kMaxGateLineBytes) return fail("the line is too long");
    if (!line.ends_with('\n')) return false;
    line.pop_back();
    return true;
}

Result<std::string> await_line(TlsChannel& channel, std::string& pending, Deadline deadline) {
    for (std::array<char, kMaxGateLineBytes> text{}; !pending.contains('\n');) {
        if (pending.size() > kMaxGateLineBytes) return fail("has sent a line that is too long");
        const auto got = channel.receive(text.data(), text.size());
        if (got > 0)
            pending.append(text.data(), static_cast<size_t>(got));
        else if (got != -EAGAIN)
            return fail("has closed the connection");
        else if (!channel.await_input(deadline))
            return fail("did not answer in time");
    }
    auto line = pending.substr(0, pending.find('\n'));
    pending.erase(0, line.size() + 1);
    return line.empty() ? fail("has sent an empty line") : Result<std::string>(line);
}

Result<std::string> await_answer(TlsChannel& channel, std::string& pending, Deadline deadline) {
    const auto line = OMX_VALUE(await_line(channel, pending, deadline));
    if (line.front() != kGateAccepts) return fail("refuses: " + printable(line.substr(1)));
    return line.substr(1);
}

Result<std::unique_ptr<Channel>> open_secure_link(UniqueFd socket, const MemberIdentity& own,
                                                  std::span<const Revocation> revocations, int timeout_ms,
                                                  unsigned patience_s) {
    auto deadline = deadline_in(std::chrono::milliseconds(timeout_ms));
    auto gate = OMX_VALUE(reach_gate(std::move(socket), TlsContext::with_key(own.key, &own.admission), kForJob,
                                     own.cluster, revocations, deadline));
    return reach_worker(*gate.channel, gate.admission, deadline, patience_s);
}

// The user's key is made for this connection, and proves nothing.
Result<std::unique_ptr<Channel>> open_vouched_link(UniqueFd socket, uid_t service, int timeout_ms,
                                                   unsigned patience_s) {
    auto deadline = deadline_in(std::chrono::milliseconds(timeout_ms));
    auto key = SigningKey::generate();
    auto context = key ? TlsContext::with_key(*key, nullptr) : std::unexpected(key.error());
    auto gate = OMX_VALUE(shake_hands(std::move(socket), context, kForUser, deadline));
    auto peer = OMX_VALUE(gate->peer());
    auto binding = gate->export_secret(TlsChannel::Export::voucher_binding);
    auto answer = binding ? ask_for_voucher(service, {*binding, peer.key}) : std::unexpected(binding.error());
    if (!answer) return fail("can't be used: " + answer.error().what);
    std::vector<Revocation> revocations(answer->node_is_revoked, Revocation{peer.key});
    auto admission = OMX_VALUE(peer.admitted_by(answer->cluster, revocations));
    OMX_TRY(send_line(*gate, to_hex(answer->voucher)));
    return reach_worker(*gate, admission, deadline, patience_s);
}

Result<MemberIdentity> join_by_token(UniqueFd socket, const JoinToken& token, const std::string& name) {
    auto deadline = deadline_in(kJoinPatience);
    auto key = SigningKey::generate();
    if (!key) return fail("can't be joined: " + key.error().what);
    auto gate = OMX_VALUE(
        reach_gate(std::move(socket), TlsContext::with_key(*key, nullptr), kForJoin, token.cluster, {}, deadline));
    // Any other member could spend the token on a key of its own.
    if (gate.admission.member != token.issuer) return fail("did not issue this token; join the machine that did");
    OMX_TRY(send_line(*gate.channel, to_hex(JoinRequest{token.secret, name})));
    std::string pending;
    const auto answer = OMX_VALUE(await_answer(*gate.channel, pending, deadline));
    auto admission = from_hex<Admission>(answer);
    if (!admission || admission->member != key->public_key() || !admission->is_from(token.cluster))
        return fail("has sent no valid admission");
    return MemberIdentity{*key, token.cluster, *admission};
}

}  // namespace omx
