// A user's keys and what the user knows of the cluster, as files in one directory (docs/security.md has the formats).
// It caches nothing, so it sees what other processes write.
#pragma once
#include "protocol/security/admission.h"
#include "protocol/security/private_file.h"

namespace omx {

// Admits one machine. It names the keys of the cluster and of its issuer, so that the newcomer knows whom it has
// reached.
struct JoinToken {
    static constexpr int64_t kLifeS = 3600;
    PublicKey cluster{}, issuer{};
    Secret secret{};
    OMX_FIELDS(cluster, issuer, secret)

    [[nodiscard]] std::string text() const;
    static Result<JoinToken> parse(std::string_view);
};

class KeyStore {
public:
    static constexpr size_t kMaxAddresses = 4096, kMaxTokens = 4096;

    explicit KeyStore(std::filesystem::path directory, uid_t owner = geteuid())
        : directory_(std::move(directory)), owner_(owner) {}
    // The system's for the account of a system service, and else the user's own.
    static KeyStore of_user();

    [[nodiscard]] const std::filesystem::path& directory() const { return directory_; }
    // Changes whenever a file does.
    [[nodiscard]] std::filesystem::file_time_type stamp() const;

    [[nodiscard]] bool is_member() const { return file("member.key").exists(); }
    [[nodiscard]] Result<MemberIdentity> identity() const;
    Status save_identity(const MemberIdentity&) const;

    [[nodiscard]] bool has_cluster_key() const { return file("cluster.key").exists(); }
    [[nodiscard]] Result<SigningKey> cluster_key() const;
    Status save_cluster_key(const SigningKey&) const;
    // Signs with the cluster key, and records the member.
    [[nodiscard]] Result<Admission> admit(const PublicKey& member, MemberRole, std::string_view name) const;

    [[nodiscard]] Result<std::vector<Admission>> members() const;
    Status add_member(const Admission&) const;
    [[nodiscard]] Result<std::vector<Revocation>> revocations() const;
    Status add_revocations(std::span<const Revocation>) const;
    // Where members have been seen, oldest first. A link to one of these is never plain.
    [[nodiscard]] Result<std::vector<std::string>> addresses() const { return file("addresses").read(); }
    Status add_address(const std::string&) const;

    [[nodiscard]] Result<JoinToken> issue_token(MemberRole, int64_t now_s) const;
    // Succeeds once for each token.
    [[nodiscard]] Result<MemberRole> redeem_token(const Secret&, int64_t now_s) const;

    // Leaves other files in the directory, such as policy.toml.
    Status remove_all() const;

private:
    [[nodiscard]] PrivateFile file(const char* name) const { return PrivateFile(directory_ / name, owner_); }

    std::filesystem::path directory_;
    uid_t owner_;
};

}  // namespace omx
