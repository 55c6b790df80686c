// Answers requests for pieces, and sees to it that only one worker fetches each (docs/internals/piece-cache.md). It
// does no I/O.
#pragma once
#include <functional>

#include "protocol/pieces/messages.h"
#include "remote/files/pieces/piece_store.h"

namespace omx {

class PieceCache {
public:
    using ClientId = uint64_t;
    // Gets what another node has sent, unchecked, or nothing.
    using OnPulled = std::function<void(View)>;
    struct Hooks {
        std::function<void(ClientId, const pieces::FromCache&)> send;
        std::function<void(const std::string& owner, const pieces::PieceId&, const pieces::Referral&, OnPulled)> pull;
    };
    static constexpr unsigned kTicksOfPatience = 4;

    PieceCache(uint64_t limit_bytes, Hooks hooks) : store_(limit_bytes, limit_bytes / 8), hooks_(std::move(hooks)) {}

    // A client is a worker, or the cache of another node.
    void add_client(ClientId id, std::string owner, bool is_peer) { clients_[id] = {std::move(owner), is_peer}; }
    void remove_client(ClientId);
    // False if the client breaks the rules, and must be removed.
    bool on_frame(ClientId, View body);
    // Others stop waiting for a worker that fetches nothing for some ticks. False if no worker is fetching.
    bool tick();

private:
    struct Asker {
        ClientId client = 0;
        uint64_t request = 0;
        auto operator<=>(const Asker&) const = default;
    };
    struct Waiter {
        Asker asker;
        std::optional<pieces::PullPiece> pull;  // Of a peer.
    };
    struct Claim {
        Asker fetcher;
        uint64_t referred_at = 0;
        std::vector<Waiter> waiters;
    };
    struct Client {
        std::string owner;
        bool is_peer = false;
        std::map<uint64_t, pieces::PieceId> fetches;  // By request.
        size_t waits = 0;
        unsigned silent_ticks = 0;
    };
    bool take(ClientId, const pieces::FindPiece&);
    bool take(ClientId, const pieces::PullPiece&);
    bool take(ClientId, const pieces::PieceData&);
    bool take(ClientId, const pieces::Referral&);
    bool admit(const pieces::PieceId&, const Waiter&);
    void serve(const OwnedPiece&, const Waiter&);
    void answer(const Waiter&, View data) const;
    void on_pulled(Asker, const pieces::PieceDigest&, View data);
    std::vector<Waiter> take_waiters(Claim&);
    void pass_on(const OwnedPiece&, Asker fetcher);

    PieceStore store_;
    Hooks hooks_;
    std::map<ClientId, Client> clients_;
    std::map<OwnedPiece, Claim> claims_;
    Bytes found_;
};

}  // namespace omx
