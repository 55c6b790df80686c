// A user's keys and what the user knows of the cluster, as files in one directory (docs/internals/security.md has the
// formats). It caches nothing, so it sees what other processes write.
#pragma once
#include <set>

#include "protocol/security/admission.h"
#include "protocol/security/private_file.h"

namespace omx {

// Admits one machine. It names the keys of the cluster and of its issuer, so that the newcomer knows whom it has
// reached.
struct JoinToken {
    static constexpr int64_t kLifeS = 3600;
    PublicKey cluster{}, issuer{};
    Secret secret{};

    [[nodiscard]] std::string text() const;
    static Result<JoinToken> parse(std::string_view);
};

// What the holder of the cluster key grants to a new member.
struct Invitation {
    MemberRole role = MemberRole::submit;
    std::string name;  // Empty: the machine may choose one.
};

class KeyStore {
public:
    static constexpr size_t kMaxAddresses = 4096, kMaxTokens = 4096;

    explicit KeyStore(std::filesystem::path directory, uid_t owner = geteuid())
        : directory_(std::move(directory)), owner_(owner) {}
    // The system's for the account of a system service, and else the user's own.
    static KeyStore of_user();
    // The same, but root gets the system's unless it has a cluster key of its own.
    static KeyStore of_administrator();

    [[nodiscard]] const std::filesystem::path& directory() const { return directory_; }
    // Changes whenever a file does.
    [[nodiscard]] std::filesystem::file_time_type stamp() const;

    [[nodiscard]] bool is_member() const { return file("member.key").exists(); }
    [[nodiscard]] Result<MemberIdentity> identity() const;
    Status save_identity(const MemberIdentity&) const;

    [[nodiscard]] bool has_cluster_key() const { return file("cluster.key").exists(); }
    [[nodiscard]] Result<SigningKey> cluster_key() const;
    Status save_cluster_key(const SigningKey&) const;
    // Signs with the cluster key, and records the member. Policies grant rights by name, so it gets one that no other
    // key has: `wanted_name` is extended if it is taken, and a name that the invitation fixes is refused.
    [[nodiscard]] Result<Admission> admit(const PublicKey& member, const Invitation&, std::string_view wanted_name,
                                          int64_t now_s) const;

    [[nodiscard]] Result<std::vector<Admission>> members() const;
    // These are in lower case, since patterns ignore case. Removed members hold no name.
    [[nodiscard]] Result<std::set<std::string>> names_of_members() const;
    Status add_member(const Admission&) const;
    [[nodiscard]] Result<std::vector<Revocation>> revocations() const;
    Status add_revocations(std::span<const Revocation>) const;
    // Where members have been seen, oldest first. A link to one of these is never plain.
    [[nodiscard]] Result<std::vector<std::string>> addresses() const { return file("addresses").read(); }
    Status add_address(const std::string&) const;

    [[nodiscard]] Result<JoinToken> issue_token(const Invitation&, int64_t now_s) const;
    // Succeeds once for each token.
    [[nodiscard]] Result<Invitation> redeem_token(const Secret&, int64_t now_s) const;

    // Takes back an admission that its machine has deleted again.
    Status forget_member(const PublicKey&) const;
    // How `cluster add` has reached a member by ssh. Empty if it has not.
    [[nodiscard]] std::string login_of(const PublicKey&) const;
    // Those whose login is `alias`, or has that as its host. Removed members are among them.
    [[nodiscard]] std::set<PublicKey> members_added_as(std::string_view alias) const;
    Status save_login(const PublicKey&, const std::string& place) const;

    // The words of the command line with which this machine's node was admitted.
    [[nodiscard]] Result<std::vector<std::string>> node_options() const { return file("options").read(); }
    Status save_node_options(const std::vector<std::string>&) const;
    // The port that the node has chosen.
    [[nodiscard]] std::optional<uint16_t> port() const;
    Status save_port(uint16_t) const;

    // Marks the directory as this machine's, and makes it if it is missing.
    Status claim() const;
    // Leaves other files in the directory, such as policy.toml.
    Status remove_all() const;

private:
    [[nodiscard]] PrivateFile file(const char* name) const { return PrivateFile(directory_ / name, owner_); }
    [[nodiscard]] Result<std::set<std::string>> names_in_tokens(int64_t now_s) const;

    std::filesystem::path directory_;
    uid_t owner_;
};

}  // namespace omx
