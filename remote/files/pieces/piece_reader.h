// Reads ranges of home's files for a worker. It takes those of big files from the node's piece cache
// (docs/internals/piece-cache.md), and from home where that tells it to. For the others it asks home at once.
#pragma once
#include <map>

#include "protocol/pieces/messages.h"
#include "protocol/transport/link.h"
#include "remote/files/contents/read_from_pieces.h"

namespace omx {

class PieceReader {
public:
    struct Hooks {
        std::function<UniqueFd()> connect_to_cache;  // Invalid if the node has none.
        std::function<void()> before_cached_data;
    };
    struct Range {
        pieces::HomeFile file;
        pieces::ContentId content;
        uint64_t at = 0, end = 0;  // Not empty, and within the content.
        bool uses_cache = true;
    };

    PieceReader(Loop& loop, Link& home, Features features, Hooks hooks)
        : loop_(loop), home_(home), may_connect_(features.has(Feature::pieces)), hooks_(std::move(hooks)) {}
    ~PieceReader();
    PieceReader(const PieceReader&) = delete;
    PieceReader& operator=(const PieceReader&) = delete;

    // Connects at the first call.
    bool has_cache();
    void read(const Range&, PartSink);
    // As ReadFromPieces.
    void read_mapped(const FileKey&, uint64_t from, uint64_t end, PartSink);
    [[nodiscard]] bool awaits_home() const;
    // False if it is malformed.
    bool on_frame(View body, const std::function<void(const pieces::GuardedContent&)>& on_guarded);

private:
    struct EarlyPiece {
        int32_t error = 0;
        Bytes data;
    };
    struct Read {
        Range left;
        PartSink sink;
        uint64_t requested_to = 0;
        std::map<uint64_t, EarlyPiece> early;  // By offset.
    };
    struct Request {
        uint64_t read = 0;
        pieces::HomeFile file;
        pieces::PieceId piece;
        bool uses_cache = false, is_at_home = false;
    };
    void send_requests();
    void ask_home(uint64_t request, bool takes_referral);
    void on_cache();
    void lose_cache();
    [[nodiscard]] bool is_open(uint64_t request, bool at_home) const;
    bool take(const pieces::PieceData&, bool from_home);
    bool take(const pieces::Referral&);
    static bool deliver(Read&, int32_t error, View piece);

    Loop& loop_;
    Link& home_;
    bool may_connect_;
    Hooks hooks_;
    std::optional<Link> cache_;
    std::map<uint64_t, Read> reads_;
    std::map<uint64_t, Request> requests_;
    uint64_t last_id_ = 0;
    Bytes to_home_, to_cache_;
};

}  // namespace omx
