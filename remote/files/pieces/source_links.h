// The piece cache's links to the nodes from which it pulls (docs/internals/piece-cache.md#between-nodes). Every pull
// ends after a few ticks without progress, because home can send the piece instead.
#pragma once
#include "remote/files/pieces/piece_cache.h"
#include "remote/links/peers/peer_link.h"

namespace omx {

class SourceLinks {
public:
    using Connect = std::function<std::unique_ptr<PeerLink>(const PeerAddress&, const PeerTicket&, PeerLink::Handlers)>;
    static constexpr size_t kMaxLinks = 128;
    static constexpr unsigned kTicksToOpen = 3, kTicksToAnswer = PieceCache::kTicksOfPatience + 2, kTicksToForget = 120;

    explicit SourceLinks(Connect connect) : connect_(std::move(connect)) {}

    // `done` may run at once.
    void pull(const std::string& owner, const pieces::PieceId&, const pieces::Referral&, PieceCache::OnPulled done);
    // Sends the pulls that have gathered.
    void flush();
    // False if it needs no more ticks.
    bool tick();

private:
    struct Source {
        std::unique_ptr<PeerLink> peer;  // Null after a failure. The source is then skipped until it is forgotten.
        std::map<uint64_t, PieceCache::OnPulled> pulls;
        Bytes unsent;
        unsigned silent_ticks = 0;
    };
    Source* usable(const std::string& owner, const pieces::PieceSource&);
    static void on_frame(Source&, const Frame&);
    static void abandon_pulls(Source&);
    static void close(Source&);

    Connect connect_;
    std::map<std::tuple<std::string, std::string, uint64_t>, Source> sources_;  // By owner, address and ticket.
    uint64_t last_request_ = 0;
    // Behind a firewall each new source would cost the same wait, so none is awaited until a link has opened again.
    bool awaits_new_links_ = true;
};

}  // namespace omx
