// The settings of omxsup's two kinds of TLS 1.3 connection. Only tls_channel.cc needs the OpenSSL object inside.
#pragma once
#include "protocol/security/admission.h"

struct ssl_ctx_st;
struct x509_st;

namespace omx {

// What a connection between members is for, as ALPN names it.
constexpr std::string_view kForJob = "omxsup-job/1", kForUser = "omxsup-user/1", kForJoin = "omxsup-join/1",
                           kForAdmin = "omxsup-admin/1";

class TlsContext {
public:
    // Both ends prove that they hold a key, and show its admission if they have one. Whether that counts is decided
    // afterwards, so that a refusal can say why.
    static Result<TlsContext> with_key(const SigningKey&, const Admission*);
    // Both ends know one secret, and make a fresh key exchange.
    static Result<TlsContext> with_shared_secret();

    [[nodiscard]] ssl_ctx_st* native() const { return context_.get(); }

private:
    static Result<TlsContext> basic();

    std::shared_ptr<ssl_ctx_st> context_;
};

// What a peer has shown. The handshake has proved that it holds `key`, but nothing about `admission`.
struct TlsPeer {
    PublicKey key{};
    std::optional<Admission> admission;

    static Result<TlsPeer> of(x509_st* certificate);
    // The error continues a sentence about the peer.
    [[nodiscard]] Result<Admission> admitted_by(const PublicKey& cluster, std::span<const Revocation>) const;
};

}  // namespace omx
