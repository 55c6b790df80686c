// Ed25519 keys and signatures, by OpenSSL.
#pragma once
#include <array>
#include <memory>
#include <optional>

#include "protocol/base/bytes.h"
#include "protocol/base/result.h"

struct evp_pkey_st;

namespace omx {

using PublicKey = std::array<uint8_t, 32>;
using Signature = std::array<uint8_t, 64>;
using Secret = std::array<uint8_t, 32>;

// Must come before any other use of OpenSSL, which would otherwise read the system's configuration file.
void start_openssl();
// OpenSSL's reason for its last failure follows `what`.
std::unexpected<Error> fail_openssl(std::string_view what, int code = 0);

Result<Secret> random_secret();
Secret sha256_of(View);

// `purpose` is signed with the message, so that a signature for one kind of record is worthless for another.
class SigningKey {
public:
    static Result<SigningKey> generate();
    static Result<SigningKey> from(const Secret&);

    [[nodiscard]] Secret secret() const;
    [[nodiscard]] const PublicKey& public_key() const { return public_key_; }
    [[nodiscard]] Signature sign(std::string_view purpose, View message) const;
    [[nodiscard]] evp_pkey_st* native() const { return key_.get(); }

private:
    std::shared_ptr<evp_pkey_st> key_;
    PublicKey public_key_{};
};

bool is_signed_by(const PublicKey&, std::string_view purpose, View message, const Signature&);

// The beginning of a key, by which people tell keys apart.
std::string fingerprint(const PublicKey&);

}  // namespace omx
