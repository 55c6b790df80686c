#include "protocol/security/key_store.h"

#include <unistd.h>

#include <algorithm>

#include "protocol/base/words.h"
#include "protocol/cluster/system_service.h"
#include "protocol/security/hex.h"

namespace omx {

namespace {

using Lines = PrivateFile::Lines;

constexpr std::string_view kTokenPrefix = "omxsup1-";

struct StoredIdentity {
    Secret secret{};
    PublicKey cluster{};
    Admission admission;
};

struct StoredToken {
    Secret digest{};
    int64_t expires_s = 0;
    MemberRole role = MemberRole::submit;

    static constexpr const char* kFile = "tokens";
    [[nodiscard]] Invitation invitation() const { return {role}; }
};

// They have a file of their own, so that an older omxsup refuses them instead of ignoring the name.
struct StoredNamedToken : StoredToken {
    std::string name;
    OMX_FIELDS(digest, expires_s, role, name)

    static constexpr const char* kFile = "named-tokens";
    [[nodiscard]] Invitation invitation() const { return {role, name}; }
};

struct StoredLogin {
    PublicKey member{};
    std::string place;
};

std::string_view without_ssh_scheme(std::string_view place) {
    constexpr std::string_view kScheme = "ssh://";
    return place.substr(place.starts_with(kScheme) ? kScheme.size() : 0);
}

// Of [USER@]HOST[:PORT]. An IPv6 address has brackets if a port follows.
std::string_view host_of_login(std::string_view login) {
    auto host = login.substr(login.rfind('@') + 1);
    if (host.starts_with('[')) return host.substr(1, host.find(']') - 1);
    return std::ranges::count(host, ':') == 1 ? host.substr(0, host.find(':')) : host;
}

Status store_lines(const PrivateFile& file, Lines wanted) {
    return file.update([&](Lines& lines) { return lines = std::move(wanted), Status(); });
}

template <class Record>
Result<std::vector<Record>> records_of(const PrivateFile& file) {
    auto lines = OMX_VALUE(file.read());
    std::vector<Record> records;
    for (const auto& line : lines) {
        auto record = from_hex<Record>(line);
        if (!record) return file.damaged(records.size());
        records.push_back(std::move(*record));
    }
    return records;
}

template <class Record>
Result<Record> only_record_of(const PrivateFile& file) {
    auto records = OMX_VALUE(records_of<Record>(file));
    if (records.size() != 1) return file.damaged(std::min<size_t>(records.size(), 1));
    return records.front();
}

void add_once(Lines& lines, const std::string& line) {
    if (std::ranges::find(lines, line) == lines.end()) lines.push_back(line);
}

template <class Token>
void drop_expired(Lines& lines, int64_t now_s) {
    std::erase_if(lines, [&](auto& line) { return from_hex<Token>(line).value_or(Token{}).expires_s <= now_s; });
}

template <class Token>
Status add_token(const PrivateFile& file, const Token& token, int64_t now_s) {
    return file.update([&](Lines& lines) -> Status {
        drop_expired<Token>(lines, now_s);
        if (lines.size() >= KeyStore::kMaxTokens)
            return fail(fmt::format("{} tokens are unused; wait until they expire", KeyStore::kMaxTokens));
        lines.push_back(to_hex(token));
        return {};
    });
}

// Digests are compared, so the time that it takes tells nothing about a token.
template <class Token>
Status take_token(const PrivateFile& file, const Secret& digest, int64_t now_s, std::optional<Invitation>& found) {
    return file.update([&](Lines& lines) {
        drop_expired<Token>(lines, now_s);
        std::erase_if(lines, [&](auto& line) {
            auto token = from_hex<Token>(line).value_or(Token{});
            if (token.digest == digest) found = token.invitation();
            return token.digest == digest;
        });
        return Status();
    });
}

std::unexpected<Error> name_is_taken(const std::string& name) {
    return fail(
        fmt::format("a member is called {0} already; choose another name, or run `omxsup cluster remove {0}`", name));
}

// Digits of the key, unlike a counter, make no name that a policy may be keeping for another machine.
std::string extended_name(const std::string& name, const PublicKey& member) {
    constexpr size_t kDigits = 8;
    return fmt::format("{}-{}", name.substr(0, kMaxMemberNameBytes - 1 - kDigits), to_hex(member).substr(0, kDigits));
}

}  // namespace

std::string JoinToken::text() const { return std::string(kTokenPrefix) + to_hex(*this); }

Result<JoinToken> JoinToken::parse(std::string_view text) {
    text = stripped(text);
    auto token = text.starts_with(kTokenPrefix) ? from_hex<JoinToken>(text.substr(kTokenPrefix.size())) : std::nullopt;
    if (!token) return fail("that is not a token; copy the whole line that `omxsup cluster token` prints");
    return *token;
}

KeyStore KeyStore::of_user() { return KeyStore(is_system_service() ? kSystemKeyDirectory : user_key_directory()); }

KeyStore KeyStore::of_administrator() {
    auto own = of_user();
    auto account = geteuid() == 0 && !own.has_cluster_key() ? system_account() : std::nullopt;
    return account ? KeyStore(kSystemKeyDirectory, *account) : own;
}

std::filesystem::file_time_type KeyStore::stamp() const {
    std::error_code missing;
    return std::filesystem::last_write_time(directory_, missing);
}

Result<MemberIdentity> KeyStore::identity() const {
    if (!is_member())
        return fail(
            "this machine is in no cluster; run `omxsup cluster init` here, or `omxsup cluster add` on a member");
    auto stored = only_record_of<StoredIdentity>(file("member.key"));
    auto key = OMX_VALUE(stored ? SigningKey::from(stored->secret) : std::unexpected(stored.error()));
    if (stored->admission.member != key.public_key()) return file("member.key").damaged(0);
    return MemberIdentity{key, stored->cluster, stored->admission};
}

Status KeyStore::save_identity(const MemberIdentity& identity) const {
    auto line = to_hex(StoredIdentity{identity.key.secret(), identity.cluster, identity.admission});
    OMX_TRY(claim());
    OMX_TRY(add_member(identity.admission));
    return store_lines(file("member.key"), {line});
}

Result<SigningKey> KeyStore::cluster_key() const {
    if (!has_cluster_key())
        return fail("the cluster key is not here; use the machine on which `omxsup cluster init` was run");
    auto secret = only_record_of<Secret>(file("cluster.key"));
    return secret ? SigningKey::from(*secret) : std::unexpected(secret.error());
}

Status KeyStore::save_cluster_key(const SigningKey& key) const {
    return file("cluster.key").update([&](Lines& lines) -> Status {
        if (!lines.empty()) return fail("there is a cluster key already");
        return lines = {to_hex(key.secret())}, Status();
    });
}

Result<std::set<std::string>> KeyStore::names_of_members() const {
    auto all = members();
    auto revoked = OMX_VALUE(all ? revocations() : std::unexpected(all.error()));
    std::set<std::string> names;
    for (const auto& each : *all)
        if (!is_revoked(revoked, each.member)) names.insert(lower_case(each.name));
    return names;
}

Result<std::set<std::string>> KeyStore::names_in_tokens(int64_t now_s) const {
    auto tokens = OMX_VALUE(records_of<StoredNamedToken>(file(StoredNamedToken::kFile)));
    std::set<std::string> names;
    for (const auto& token : tokens)
        if (token.expires_s > now_s) names.insert(lower_case(token.name));
    return names;
}

Result<Admission> KeyStore::admit(const PublicKey& member, const Invitation& invitation, std::string_view wanted_name,
                                  int64_t now_s) const {
    auto key = OMX_VALUE(cluster_key());
    Admission admission;
    // The name is chosen under the lock, since the gate and `cluster add` may admit at the same time.
    OMX_TRY(file("members").update([&](Lines& lines) -> Status {
        auto taken = names_of_members();
        auto reserved = OMX_VALUE(taken ? names_in_tokens(now_s) : taken);
        auto name = invitation.name;
        if (name.empty()) {
            taken->merge(reserved);
            name = as_member_name(wanted_name);
            if (taken->contains(lower_case(name))) name = extended_name(name, member);
        }
        if (taken->contains(lower_case(name))) return name_is_taken(name);
        admission = Admission::make(key, member, invitation.role, name);
        return add_once(lines, to_hex(admission)), Status();
    }));
    return admission;
}

Result<std::vector<Admission>> KeyStore::members() const { return records_of<Admission>(file("members")); }

Status KeyStore::add_member(const Admission& admission) const {
    return file("members").update([&](Lines& lines) { return add_once(lines, to_hex(admission)), Status(); });
}

Result<std::vector<Revocation>> KeyStore::revocations() const { return records_of<Revocation>(file("revoked")); }

Status KeyStore::add_revocations(std::span<const Revocation> revocations) const {
    return file("revoked").update([&](Lines& lines) -> Status {
        for (const auto& revocation : revocations) add_once(lines, to_hex(revocation));
        if (lines.size() <= kMaxRevocations) return {};
        return fail(fmt::format("a cluster can remove {} members at most; make a new one", kMaxRevocations));
    });
}

Status KeyStore::add_address(const std::string& address) const {
    // Without a lock in the usual case, which also works in a read-only directory.
    if (auto known = addresses(); known && std::ranges::find(*known, address) != known->end()) return {};
    return file("addresses").update([&](Lines& lines) {
        add_once(lines, address);
        if (lines.size() > kMaxAddresses) lines.erase(lines.begin());
        return Status();
    });
}

Result<JoinToken> KeyStore::issue_token(const Invitation& invitation, int64_t now_s) const {
    auto own = identity();
    auto key = own ? cluster_key() : std::unexpected(own.error());
    auto secret = OMX_VALUE(key ? random_secret() : std::unexpected(key.error()));
    StoredToken token{sha256_of(to_bytes(secret)), now_s + JoinToken::kLifeS, invitation.role};
    const auto& name = invitation.name;
    if (name.empty()) {
        OMX_TRY(add_token(file(StoredToken::kFile), token, now_s));
    } else {
        if (name != as_member_name(name))
            return fail(fmt::format("a member's name has at most {} letters, digits, '.', '_' and '-'; try {}",
                                    kMaxMemberNameBytes, as_member_name(name)));
        auto taken = OMX_VALUE(names_of_members());
        if (taken.contains(lower_case(name))) return name_is_taken(name);
        OMX_TRY(add_token(file(StoredNamedToken::kFile), StoredNamedToken{token, name}, now_s));
    }
    return JoinToken{key->public_key(), own->admission.member, secret};
}

Result<Invitation> KeyStore::redeem_token(const Secret& secret, int64_t now_s) const {
    auto digest = sha256_of(to_bytes(secret));
    std::optional<Invitation> found;
    OMX_TRY(take_token<StoredToken>(file(StoredToken::kFile), digest, now_s, found));
    if (!found) OMX_TRY(take_token<StoredNamedToken>(file(StoredNamedToken::kFile), digest, now_s, found));
    if (found) return *found;
    return fail("the token is used, expired or another machine's; get a new one with `omxsup cluster token`");
}

Status KeyStore::forget_member(const PublicKey& member) const {
    return file("members").update([&](Lines& lines) {
        std::erase_if(lines,
                      [&](auto& line) { return from_hex<Admission>(line).value_or(Admission{}).member == member; });
        return Status();
    });
}

std::string KeyStore::login_of(const PublicKey& member) const {
    auto logins = records_of<StoredLogin>(file("logins")).value_or(std::vector<StoredLogin>());
    auto found = std::ranges::find(logins, member, &StoredLogin::member);
    return found == logins.end() ? "" : found->place;
}

std::set<PublicKey> KeyStore::members_added_as(std::string_view alias) const {
    std::set<PublicKey> members;
    auto wanted = lower_case(without_ssh_scheme(alias));
    // A name is never another's alias, even if its member is stopped or removed.
    for (const auto& member : this->members().value_or(std::vector<Admission>()))
        if (lower_case(member.name) == lower_case(alias)) return members;
    for (const auto& login : records_of<StoredLogin>(file("logins")).value_or(std::vector<StoredLogin>())) {
        auto place = lower_case(without_ssh_scheme(login.place));
        if (wanted == place || wanted == host_of_login(place)) members.insert(login.member);
    }
    return members;
}

Status KeyStore::save_login(const PublicKey& member, const std::string& place) const {
    return file("logins").update([&](Lines& lines) {
        std::erase_if(lines, [&](auto& line) { return line.starts_with(to_hex(member)); });
        return lines.push_back(to_hex(StoredLogin{member, place})), Status();
    });
}

Status KeyStore::save_node_options(const Lines& words) const { return store_lines(file("options"), words); }

std::optional<uint16_t> KeyStore::port() const {
    auto lines = file("port").read().value_or(Lines());
    auto number = lines.empty() ? 0 : std::strtoul(lines.front().c_str(), nullptr, 10);
    return number > 0 && number <= UINT16_MAX ? std::optional(static_cast<uint16_t>(number)) : std::nullopt;
}

Status KeyStore::save_port(uint16_t port) const { return store_lines(file("port"), {std::to_string(port)}); }

Status KeyStore::claim() const { return store_lines(file(kMachineFile), {machine_name()}); }

Status KeyStore::remove_all() const {
    for (const char* name : {"member.key", "cluster.key", "members", "revoked", "addresses", "tokens", "named-tokens",
                             "logins", "options", "port", kMachineFile, "lock"})
        if (unlink(file(name).path().c_str()) != 0 && errno != ENOENT)
            return fail_errno("can't remove " + printable(file(name).path().string()));
    if (directory_ == own_machine_directory() && rmdir(directory_.c_str()) == 0)
        rmdir(directory_.parent_path().c_str());
    return {};
}

}  // namespace omx
