#include "protocol/security/keys.h"

#include <netdb.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/rand.h>
#include <openssl/ssl.h>

#include "protocol/security/hex.h"
#include "protocol/security/sha256.h"

// OpenSSL can load modules and look up host names. We need neither, and a static program could do neither.
extern "C" {
void* __wrap_dlopen(const char*, int) { return nullptr; }
void* __wrap_gethostbyname(const char*) { return nullptr; }
int __wrap_getaddrinfo(const char*, const char*, const addrinfo*, addrinfo**) { return EAI_FAIL; }
}

namespace omx {

namespace {

using SigningContext = std::unique_ptr<EVP_MD_CTX, decltype(&EVP_MD_CTX_free)>;

std::vector<uint8_t> with_purpose(std::string_view purpose, View message) {
    auto prefix = fmt::format("omxsup {}\n", purpose);
    std::vector<uint8_t> whole(prefix.begin(), prefix.end());
    for (auto byte : message) whole.push_back(std::to_integer<uint8_t>(byte));
    return whole;
}

}  // namespace

void start_openssl() { OPENSSL_init_ssl(OPENSSL_INIT_NO_LOAD_CONFIG | OPENSSL_INIT_NO_ATEXIT, nullptr); }

std::unexpected<Error> fail_openssl(std::string_view what, int code) {
    const char* reason = ERR_reason_error_string(ERR_peek_error());
    ERR_clear_error();
    return std::unexpected(Error{fmt::format("{}: {}", what, reason ? reason : "OpenSSL gives no reason"), code});
}

Result<Secret> random_secret() {
    start_openssl();
    Secret secret{};
    if (RAND_priv_bytes(secret.data(), sizeof secret) != 1) return fail_openssl("can't make a secret");
    return secret;
}

Secret sha256_of(View bytes) {
    Sha256 hash;
    hash.add(bytes);
    return hash.finish();
}

Result<SigningKey> SigningKey::generate() {
    auto secret = random_secret();
    return secret ? from(*secret) : std::unexpected(secret.error());
}

Result<SigningKey> SigningKey::from(const Secret& secret) {
    start_openssl();
    SigningKey key;
    key.key_.reset(EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, nullptr, secret.data(), secret.size()),
                   EVP_PKEY_free);
    size_t size = key.public_key_.size();
    if (!key.key_ || EVP_PKEY_get_raw_public_key(key.native(), key.public_key_.data(), &size) != 1)
        return fail_openssl("can't make a key");
    return key;
}

Secret SigningKey::secret() const {
    Secret secret{};
    size_t size = secret.size();
    OMX_CHECK(EVP_PKEY_get_raw_private_key(native(), secret.data(), &size) == 1, "reading a key of our own");
    return secret;
}

Signature SigningKey::sign(std::string_view purpose, View message) const {
    auto whole = with_purpose(purpose, message);
    SigningContext context(EVP_MD_CTX_new(), EVP_MD_CTX_free);
    Signature signature{};
    size_t size = signature.size();
    OMX_CHECK(context && EVP_DigestSignInit(context.get(), nullptr, nullptr, nullptr, native()) == 1 &&
                  EVP_DigestSign(context.get(), signature.data(), &size, whole.data(), whole.size()) == 1,
              "signing");
    return signature;
}

bool is_signed_by(const PublicKey& signer, std::string_view purpose, View message, const Signature& signature) {
    start_openssl();
    auto whole = with_purpose(purpose, message);
    std::unique_ptr<EVP_PKEY, decltype(&EVP_PKEY_free)> key(
        EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, nullptr, signer.data(), signer.size()), EVP_PKEY_free);
    SigningContext context(EVP_MD_CTX_new(), EVP_MD_CTX_free);
    bool is_valid =
        key && context && EVP_DigestVerifyInit(context.get(), nullptr, nullptr, nullptr, key.get()) == 1 &&
        EVP_DigestVerify(context.get(), signature.data(), signature.size(), whole.data(), whole.size()) == 1;
    ERR_clear_error();
    return is_valid;
}

std::string fingerprint(const PublicKey& key) { return to_hex(key).substr(0, 16); }

}  // namespace omx
