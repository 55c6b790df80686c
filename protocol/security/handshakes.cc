#include "protocol/security/handshakes.h"

#include <poll.h>

#include "protocol/security/hex.h"
#include "protocol/security/voucher.h"

namespace omx {

namespace {

using Clock = std::chrono::steady_clock;
using Deadline = TlsChannel::Deadline;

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

// What follows kGateAccepts.
Result<std::string> await_answer(TlsChannel& channel, Deadline deadline) {
    for (std::string line;;) {
        auto whole = receive_line(channel, line);
        if (!whole) return fail("has closed the connection");
        if (*whole && line.starts_with(kGateAccepts)) return line.substr(1);
        if (*whole) return fail("refuses: " + printable(line.substr(line.empty() ? 0 : 1)));
        auto left = std::chrono::ceil<std::chrono::milliseconds>(deadline - Clock::now()).count();
        pollfd readable{channel.fd(), POLLIN, 0};
        if (left <= 0 || poll(&readable, 1, static_cast<int>(left)) == 0) return fail("did not answer in time");
    }
}

// OpenSSL cannot hand a connection to another process, so the gate and the worker each make a handshake.
Result<std::unique_ptr<Channel>> reach_worker(TlsChannel& gate, const Admission& node, Deadline deadline,
                                              unsigned patience_s) {
    if (node.role != MemberRole::node) return fail("is admitted only to submit jobs");
    OMX_TRY(await_answer(gate, deadline));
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
    auto channel = shake_hands(std::move(socket), context, purpose, deadline);
    auto peer = channel ? (*channel)->peer() : std::unexpected(channel.error());
    auto admission = peer ? peer->admitted_by(cluster, revocations) : std::unexpected(peer.error());
    if (!admission) return std::unexpected(admission.error());
    return ReachedGate{std::move(*channel), std::move(*admission)};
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

Result<std::unique_ptr<Channel>> open_secure_link(UniqueFd socket, const MemberIdentity& own,
                                                  std::span<const Revocation> revocations, int timeout_ms,
                                                  unsigned patience_s) {
    auto deadline = Clock::now() + std::chrono::milliseconds(timeout_ms);
    auto gate = reach_gate(std::move(socket), TlsContext::with_key(own.key, &own.admission), kForJob, own.cluster,
                           revocations, deadline);
    if (!gate) return std::unexpected(gate.error());
    return reach_worker(*gate->channel, gate->admission, deadline, patience_s);
}

// The user's key is made for this connection, and proves nothing.
Result<std::unique_ptr<Channel>> open_vouched_link(UniqueFd socket, uid_t service, int timeout_ms,
                                                   unsigned patience_s) {
    auto deadline = Clock::now() + std::chrono::milliseconds(timeout_ms);
    auto key = SigningKey::generate();
    auto context = key ? TlsContext::with_key(*key, nullptr) : std::unexpected(key.error());
    auto gate = shake_hands(std::move(socket), context, kForUser, deadline);
    auto peer = gate ? (*gate)->peer() : std::unexpected(gate.error());
    if (!peer) return std::unexpected(peer.error());
    auto binding = (*gate)->export_secret(TlsChannel::Export::voucher_binding);
    auto answer = binding ? ask_for_voucher(service, {*binding, peer->key}) : std::unexpected(binding.error());
    if (!answer) return fail("can't be used: " + answer.error().what);
    std::vector<Revocation> revocations(answer->node_is_revoked, Revocation{peer->key});
    auto admission = peer->admitted_by(answer->cluster, revocations);
    if (!admission) return std::unexpected(admission.error());
    OMX_TRY(send_line(**gate, to_hex(answer->voucher)));
    return reach_worker(**gate, *admission, deadline, patience_s);
}

Result<MemberIdentity> join_by_token(UniqueFd socket, const JoinToken& token, const std::string& name) {
    auto deadline = Clock::now() + kJoinPatience;
    auto key = SigningKey::generate();
    if (!key) return fail("can't be joined: " + key.error().what);
    auto gate =
        reach_gate(std::move(socket), TlsContext::with_key(*key, nullptr), kForJoin, token.cluster, {}, deadline);
    if (!gate) return std::unexpected(gate.error());
    // Any other member could spend the token on a key of its own.
    if (gate->admission.member != token.issuer) return fail("did not issue this token; join the machine that did");
    OMX_TRY(send_line(*gate->channel, to_hex(JoinRequest{token.secret, name})));
    auto answer = await_answer(*gate->channel, deadline);
    if (!answer) return std::unexpected(answer.error());
    auto admission = from_hex<Admission>(*answer);
    if (!admission || admission->member != key->public_key() || !admission->is_from(token.cluster))
        return fail("has sent no valid admission");
    return MemberIdentity{*key, token.cluster, *admission};
}

}  // namespace omx
