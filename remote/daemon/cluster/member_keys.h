// Keeps a member's daemon and its key files in step. It owns the GossipSeal, stores what gossip brings, and notices
// what commands have stored.
#pragma once
#include <map>
#include <set>

#include "protocol/cluster/daemon_messages.h"
#include "protocol/security/gossip_seal.h"
#include "remote/daemon/cluster/served_keys.h"

namespace omx {

struct GossipKeys {
    SigningKey key;
    GossipCredential credential;
    PublicKey cluster{};
};

class MemberKeys {
public:
    struct Hooks {
        std::function<void(const UdpAddress&, View)> send;
        std::function<void(const UdpAddress&)> add_seed;
        std::function<void(const PublicKey&)> revoked;
    };
    MemberKeys(KeyStore, GossipKeys, Hooks);

    GossipSeal& seal() { return seal_; }
    // Waits for one reading. From then on the files are used through ServedKeys, and `read` hears of each change.
    Status follow_served_files(Loop&, const ServedKeys::OnChange& read);
    // Reads the files again if one has changed.
    Status refresh();
    // This machine comes first, without an address.
    [[nodiscard]] MemberList members() const;
    [[nodiscard]] bool is_removed() const { return revoked_.contains(own_.key); }
    // Whether the member that was last met there has been removed.
    [[nodiscard]] bool has_removed_member_at(const std::string& address) const;

private:
    Status take(const KeyReading&);
    void on_met(const Admission&, const UdpAddress&);
    void on_revocations(std::span<const Revocation>);

    KeyStore store_;
    Hooks hooks_;
    MemberRow own_;
    std::map<PublicKey, MemberRow> met_;
    std::map<std::string, PublicKey> last_met_at_;
    GossipSeal seal_;
    std::optional<std::filesystem::file_time_type> stamp_;
    std::set<PublicKey> revoked_;
    std::set<std::string> addresses_;
    std::optional<ServedKeys> served_;
};

}  // namespace omx
