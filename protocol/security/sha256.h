// SHA-256 of data that comes in pieces.
#pragma once
#include <openssl/sha.h>

#include <array>

#include "protocol/base/bytes.h"

namespace omx {

// OpenSSL 3 deprecates these calls in favour of EVP, which would first set up the providers in every process that
// hashes. These run the same assembly code, but take no lock and read no configuration.
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wdeprecated-declarations"
class Sha256 {
public:
    Sha256() { SHA256_Init(&context_); }
    void add(View piece) { SHA256_Update(&context_, piece.data(), piece.size()); }
    std::array<uint8_t, SHA256_DIGEST_LENGTH> finish() {
        std::array<uint8_t, SHA256_DIGEST_LENGTH> digest{};
        SHA256_Final(digest.data(), &context_);
        return digest;
    }

private:
    SHA256_CTX context_{};
};
#pragma GCC diagnostic pop

}  // namespace omx
