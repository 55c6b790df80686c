#include "protocol/security/tls_context.h"

#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include "protocol/security/hex.h"

namespace omx {

namespace {

constexpr long kMaxCertificateBytes = 4096;

template <class T>
using Owned = std::unique_ptr<T, void (*)(T*)>;

// OpenSSL 3.0 has no raw public keys, so a key travels in a certificate of its own making. The admission is its
// comment.
Owned<X509> certificate_for(const SigningKey& key, const Admission* admission) {
    Owned<X509> certificate(X509_new(), X509_free);
    auto* made = certificate.get();
    auto comment = admission ? to_hex(*admission) : "none";
    Owned<ASN1_IA5STRING> text(ASN1_IA5STRING_new(), ASN1_IA5STRING_free);
    bool is_whole =
        made && text && X509_set_version(made, X509_VERSION_3) && ASN1_TIME_set(X509_getm_notBefore(made), 0) &&
        ASN1_TIME_set_string(X509_getm_notAfter(made), "99991231235959Z") && X509_set_pubkey(made, key.native()) &&
        ASN1_STRING_set(text.get(), comment.data(), static_cast<int>(comment.size())) &&
        X509_add1_ext_i2d(made, NID_netscape_comment, text.get(), 0, X509V3_ADD_DEFAULT) == 1 &&
        X509_sign(made, key.native(), nullptr);
    if (!is_whole) certificate.reset();
    return certificate;
}

int choose_purpose(SSL*, const unsigned char** chosen, unsigned char* size, const unsigned char* list, unsigned length,
                   void*) {
    for (unsigned at = 0; at < length && list[at] < length - at; at += 1U + list[at]) {
        std::string_view offered(reinterpret_cast<const char*>(list + at + 1), list[at]);
        if (offered == kForJob || offered == kForUser || offered == kForJoin || offered == kForAdmin)
            return *chosen = list + at + 1, *size = list[at], SSL_TLSEXT_ERR_OK;
    }
    return SSL_TLSEXT_ERR_ALERT_FATAL;
}

}  // namespace

Result<TlsContext> TlsContext::basic() {
    start_openssl();
    TlsContext context;
    context.context_.reset(SSL_CTX_new(TLS_method()), SSL_CTX_free);
    auto* made = context.native();
    const char* ciphers = __builtin_cpu_supports("aes") ? "TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256"
                                                        : "TLS_CHACHA20_POLY1305_SHA256:TLS_AES_128_GCM_SHA256";
    if (!made || !SSL_CTX_set_min_proto_version(made, TLS1_3_VERSION) || !SSL_CTX_set_ciphersuites(made, ciphers) ||
        !SSL_CTX_set1_groups_list(made, "X25519") || !SSL_CTX_set1_sigalgs_list(made, "ed25519") ||
        !SSL_CTX_set_num_tickets(made, 0))
        return fail_openssl("can't set up TLS");
    SSL_CTX_clear_options(made, SSL_OP_ENABLE_MIDDLEBOX_COMPAT);
    SSL_CTX_set_options(made, SSL_OP_PRIORITIZE_CHACHA | SSL_OP_CIPHER_SERVER_PREFERENCE);
    SSL_CTX_set_session_cache_mode(made, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_max_cert_list(made, kMaxCertificateBytes);
    return context;
}

Result<TlsContext> TlsContext::with_key(const SigningKey& key, const Admission* admission) {
    auto context = OMX_VALUE(basic());
    auto* made = context.native();
    auto certificate = certificate_for(key, admission);
    if (!certificate || !SSL_CTX_use_certificate(made, certificate.get()) ||
        !SSL_CTX_use_PrivateKey(made, key.native()))
        return fail_openssl("can't use this machine's key");
    SSL_CTX_set_mode(made, SSL_MODE_NO_AUTO_CHAIN);
    SSL_CTX_set_verify(made, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, nullptr);
    SSL_CTX_set_cert_verify_callback(made, [](X509_STORE_CTX*, void*) { return 1; }, nullptr);
    SSL_CTX_set_alpn_select_cb(made, choose_purpose, nullptr);
    return context;
}

Result<TlsContext> TlsContext::with_shared_secret() { return basic(); }

Result<TlsPeer> TlsPeer::of(X509* certificate) {
    TlsPeer peer;
    auto* key = certificate ? X509_get0_pubkey(certificate) : nullptr;
    size_t size = peer.key.size();
    if (!key || EVP_PKEY_get_base_id(key) != EVP_PKEY_ED25519 ||
        EVP_PKEY_get_raw_public_key(key, peer.key.data(), &size) != 1)
        return fail("has shown no key");
    Owned<ASN1_IA5STRING> comment(
        static_cast<ASN1_IA5STRING*>(X509_get_ext_d2i(certificate, NID_netscape_comment, nullptr, nullptr)),
        ASN1_IA5STRING_free);
    if (comment)
        peer.admission = from_hex<Admission>({reinterpret_cast<const char*>(ASN1_STRING_get0_data(comment.get())),
                                              static_cast<size_t>(ASN1_STRING_length(comment.get()))});
    return peer;
}

Result<Admission> TlsPeer::admitted_by(const PublicKey& cluster, std::span<const Revocation> revocations) const {
    if (!admission || admission->member != key || !admission->is_from(cluster))
        return fail("is not a member of this cluster");
    if (is_revoked(revocations, key)) return fail("has been removed from the cluster");
    return *admission;
}

}  // namespace omx
