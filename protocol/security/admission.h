// What the cluster key signs: that a machine's key is a member, or is one no longer.
#pragma once
#include "protocol/security/keys.h"
#include "protocol/wire/codec.h"

namespace omx {

enum class MemberRole : uint8_t {
    node,    // Submits jobs and runs them.
    submit,  // Is never sent a job.
};

constexpr size_t kMaxMemberNameBytes = 63;
constexpr size_t kMaxRevocations = 1024;

// Cuts it to length, and replaces characters that a host name would not have by '-'.
std::string as_member_name(std::string_view);

struct Admission {
    PublicKey member{};
    MemberRole role = MemberRole::submit;
    std::string name;
    Signature signature{};

    static Admission make(const SigningKey& cluster, const PublicKey& member, MemberRole, std::string_view name);
    [[nodiscard]] bool is_from(const PublicKey& cluster) const;
};

struct Revocation {
    PublicKey member{};
    Signature signature{};

    static Revocation make(const SigningKey& cluster, const PublicKey& member);
    [[nodiscard]] bool is_from(const PublicKey& cluster) const;
};

bool is_revoked(std::span<const Revocation>, const PublicKey& member);

// A machine's own key, and the proof that it is a member.
struct MemberIdentity {
    SigningKey key;
    PublicKey cluster{};
    Admission admission;
};

}  // namespace omx
