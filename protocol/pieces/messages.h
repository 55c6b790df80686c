// The messages in a `pieces` frame (docs/internals/piece-cache.md). A body is any number of them.
#pragma once
#include "protocol/pieces/piece.h"
#include "protocol/security/peer_ticket.h"

namespace omx::pieces {

using PieceDigest = std::array<uint8_t, 32>;
// SHA-256.
PieceDigest digest_of_piece(View);

constexpr size_t kMaxSources = 3;
constexpr SessionToken kPieceCacheSession{};  // A peer link names the cache by this.

// The piece cache of another node, and what opens one user's part of it.
struct PieceSource {
    std::string address;
    PeerTicket ticket;
};

// From the cache through the worker to home. The ticket stands for one user's pieces, and no other node learns it.
struct SourceOffer {
    PeerTicket ticket;
};
// What home derives from that for each other node. The two ids differ by the node's number.
PeerTicket ticket_for_node(const PeerTicket& offered, uint8_t node);

// Follows the grant of a big guarded file.
struct GuardedContent {
    uint64_t delegation = 0;
    ContentId content;
};

// A worker asks its node's cache.
struct FindPiece {
    uint64_t request = 0;
    PieceId piece;
};

// A worker must now ask home and pass the answer on, because others may wait for it.
struct PieceMiss {
    uint64_t request = 0;
    bool takes_referral = false;
};

// A worker asks home.
struct GetPiece {
    uint64_t request = 0;
    HomeFile file;
    PieceId piece;
    bool takes_referral = false;
};

struct PieceData {
    uint64_t request = 0;
    int32_t error = 0;
    bool is_current = true;  // The file still had its key after the read. Only such data is cached.
    View data;
};

// Home's other answer: these nodes have asked for the piece before.
struct Referral {
    uint64_t request = 0;
    PieceDigest digest{};
    uint64_t time = 0;  // Home's. A referral waits only for earlier ones, so that nodes cannot wait in a circle.
    std::vector<PieceSource> sources;
};

// A cache asks another node's, with the digest and the time of its referral.
struct PullPiece {
    uint64_t request = 0;
    PieceId piece;
    PieceDigest digest{};
    uint64_t time = 0;
};

using ToHome = std::variant<GetPiece, SourceOffer>;
using FromHome = std::variant<PieceData, Referral, GuardedContent>;
using ToCache = std::variant<PieceData, Referral, FindPiece, PullPiece>;
using FromCache = std::variant<PieceData, PieceMiss, SourceOffer>;

}  // namespace omx::pieces
