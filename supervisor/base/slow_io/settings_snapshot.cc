#include "supervisor/base/slow_io/settings_snapshot.h"

namespace omx {
namespace {

template <class T>
bool put_outcome(Writer& out, const Result<T>& result) {
    out.put(static_cast<uint8_t>(result.has_value()));
    if (!result) out.text(result.error().what), out.put(result.error().code);
    return result.has_value();
}

Status get_outcome(Reader& in) {
    if (in.get<uint8_t>()) return {};
    return std::unexpected(Error{in.text(), in.get<int>()});
}

template <class T>
Result<T> get_result(Reader& in) {
    OMX_TRY(get_outcome(in));
    T value{};
    codec::get(in, value);
    return value;
}

Result<MemberIdentity> get_identity(Reader& in) {
    OMX_TRY(get_outcome(in));
    auto key = SigningKey::from(in.get<Secret>());
    MemberIdentity identity{key.value_or(SigningKey()), in.get<PublicKey>(), {}};
    codec::get(in, identity.admission);
    if (!key) return std::unexpected(key.error());
    return identity;
}

}  // namespace

// Paths and texts bypass the codec, which would shorten them and replace their control characters.
Bytes SettingsSnapshot::encode() const {
    Bytes bytes;
    Writer out(bytes);
    out.put(static_cast<uint32_t>(texts.files.size()));
    for (const auto& file : texts.files) {
        out.put(file.use), out.text(file.path), out.text(file.text);
        put_outcome(out, file.status);
    }
    out.text(texts.user_path), out.text(texts.resolved_home), out.text(keys.directory.native());
    out.put(static_cast<uint8_t>(texts.has_admin_directory));
    if (put_outcome(out, keys.revocations)) codec::put(out, *keys.revocations);
    if (put_outcome(out, keys.addresses)) codec::put(out, *keys.addresses);
    out.put(static_cast<uint8_t>(keys.identity.has_value()));
    if (keys.identity && put_outcome(out, *keys.identity)) {
        const auto& identity = **keys.identity;
        out.put(identity.key.secret()), out.put(identity.cluster);
        codec::put(out, identity.admission);
    }
    return bytes;
}

std::optional<SettingsSnapshot> SettingsSnapshot::decode(View bytes) {
    Reader in(bytes);
    SettingsSnapshot snapshot;
    auto& [texts, keys] = snapshot;
    for (auto left = in.get<uint32_t>(); left > 0 && in.ok(); left--)
        texts.files.push_back({in.get<PolicyTexts::Use>(), in.text(), in.text(), get_outcome(in)});
    texts.user_path = in.text(), texts.resolved_home = in.text(), keys.directory = in.text();
    texts.has_admin_directory = in.get<uint8_t>() != 0;
    keys.revocations = get_result<std::vector<Revocation>>(in);
    keys.addresses = get_result<std::vector<std::string>>(in);
    if (in.get<uint8_t>()) keys.identity = get_identity(in);
    return in.ok() ? std::optional(std::move(snapshot)) : std::nullopt;
}

}  // namespace omx
