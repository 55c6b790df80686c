#include "protocol/security/admission.h"

#include <algorithm>
#include <cctype>

namespace omx {

namespace {

constexpr std::string_view kAdmits = "admission 1", kRevokes = "revocation 1";

template <class Record>
Bytes without_signature(Record record) {
    record.signature = {};
    return to_bytes(record);
}

}  // namespace

std::string as_member_name(std::string_view given) {
    std::string name(given.empty() ? "unnamed" : given.substr(0, kMaxMemberNameBytes));
    std::ranges::replace_if(name, [](unsigned char c) { return !std::isalnum(c) && c != '.' && c != '_'; }, '-');
    return name;
}

Admission Admission::make(const SigningKey& cluster, const PublicKey& member, MemberRole role, std::string_view name) {
    Admission admission{member, role, as_member_name(name)};
    admission.signature = cluster.sign(kAdmits, without_signature(admission));
    return admission;
}

bool Admission::is_from(const PublicKey& cluster) const {
    return is_signed_by(cluster, kAdmits, without_signature(*this), signature);
}

Revocation Revocation::make(const SigningKey& cluster, const PublicKey& member) {
    return {member, cluster.sign(kRevokes, to_bytes(member))};
}

bool Revocation::is_from(const PublicKey& cluster) const {
    return is_signed_by(cluster, kRevokes, to_bytes(member), signature);
}

bool is_revoked(std::span<const Revocation> revocations, const PublicKey& member) {
    return std::ranges::find(revocations, member, &Revocation::member) != revocations.end();
}

}  // namespace omx
