#include "supervisor/base/slow_io/settings_snapshot.h"

namespace omx {
namespace {

// A SigningKey has no encoding, so that no message can hold one by mistake.
struct OpenIdentity {
    Secret secret{};
    PublicKey cluster{};
    Admission admission;
};

struct OpenSettings {
    PolicyTexts texts;
    std::string directory;
    std::optional<Result<OpenIdentity>> identity;
    Result<std::vector<Revocation>> revocations;
    Result<std::vector<std::string>> addresses;
};

Result<OpenIdentity> open_identity(const Result<MemberIdentity>& identity) {
    auto [key, cluster, admission] = OMX_VALUE(identity);
    return OpenIdentity{key.secret(), cluster, admission};
}

Result<MemberIdentity> member_identity(const Result<OpenIdentity>& identity) {
    auto [secret, cluster, admission] = OMX_VALUE(identity);
    auto key = OMX_VALUE(SigningKey::from(secret));
    return MemberIdentity{key, cluster, admission};
}

}  // namespace

Bytes SettingsSnapshot::encode() const {
    return to_bytes<codec::Local>(
        OpenSettings{texts, keys.directory, keys.identity.transform(open_identity), keys.revocations, keys.addresses});
}

std::optional<SettingsSnapshot> SettingsSnapshot::decode(View bytes) {
    auto open = from_bytes<OpenSettings, codec::Local>(bytes);
    if (!open) return std::nullopt;
    return SettingsSnapshot{
        open->texts, {open->directory, open->identity.transform(member_identity), open->revocations, open->addresses}};
}

}  // namespace omx
