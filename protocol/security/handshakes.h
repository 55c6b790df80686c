// How a member reaches a node's gate (docs/internals/security.md), to start a job or to be admitted. These functions
// wait.
#pragma once
#include "protocol/security/key_store.h"
#include "protocol/security/tls_channel.h"

namespace omx {

// Behind the handshake the gate answers with one line, which begins with one of these.
constexpr char kGateAccepts = '+', kGateRefuses = '-';
constexpr size_t kMaxGateLineBytes = 1024;
// The label of a job's first connection. A rejoin's is the number of frames that home has received.
constexpr uint64_t kFirstConnection = ~uint64_t{0};
// The code of an error if the peer did not speak TLS at all.
constexpr int kSpeaksNoTls = EPROTONOSUPPORT;

struct JoinRequest {
    Secret token{};
    std::string name;
};

Status send_line(TlsChannel&, std::string_view);
// Appends to `line` without waiting. True when it is whole.
Result<bool> receive_line(TlsChannel&, std::string& line);
// The gate's next line, which is never empty. `pending` keeps what has arrived behind it.
Result<std::string> await_line(TlsChannel&, std::string& pending, Deadline);
// What follows kGateAccepts in that line.
Result<std::string> await_answer(TlsChannel&, std::string& pending, Deadline);

struct ReachedGate {
    std::unique_ptr<TlsChannel> channel;
    Admission admission;
};

// The errors continue a sentence about the node.
Result<ReachedGate> reach_gate(UniqueFd, const Result<TlsContext>&, std::string_view purpose, const PublicKey& cluster,
                               std::span<const Revocation>, Deadline);
Result<std::unique_ptr<Channel>> open_secure_link(UniqueFd, const MemberIdentity&, std::span<const Revocation>,
                                                  int timeout_ms, unsigned patience_s);
Result<std::unique_ptr<Channel>> open_vouched_link(UniqueFd, uid_t service, int timeout_ms, unsigned patience_s);
Result<MemberIdentity> join_by_token(UniqueFd, const JoinToken&, const std::string& name);

}  // namespace omx
