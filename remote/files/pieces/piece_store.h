// The pieces that a node holds, and the choice of those that give way (docs/internals/piece-cache.md#memory).
#pragma once
#include <list>
#include <map>

#include "remote/files/pieces/piece_memory.h"

namespace omx {

struct OwnedPiece {
    pieces::PieceId piece;
    std::string owner;  // "user@home", as for the ContentCache.
    auto operator<=>(const OwnedPiece&) const = default;
};

class PieceStore {
public:
    PieceStore(uint64_t limit_bytes, uint64_t firm_bytes)
        : max_pieces_(limit_bytes / pieces::kPieceBytes), memory_(firm_bytes) {}

    void put(const OwnedPiece&, View data);
    bool get(const OwnedPiece&, Bytes& data);

private:
    using Queue = std::list<const OwnedPiece*>;  // The least recently used is first.
    struct Share {
        Queue used_once, reused;
        [[nodiscard]] size_t size() const { return used_once.size() + reused.size(); }
    };
    struct Held {
        PieceMemory::Slot slot;
        Queue* queue = nullptr;
        Queue::iterator place;
    };
    // The first piece of a file that has given way. If that is put again, the file is no stream.
    struct Evicted {
        uint64_t offset = 0;
        bool has_returned = false;
    };
    Share& share_of(const OwnedPiece& key) { return shares_[key.owner.substr(0, key.owner.find('@'))]; }
    bool is_read_again(const OwnedPiece&);
    void evict();
    void drop(std::map<OwnedPiece, Held>::iterator);

    size_t max_pieces_;
    PieceMemory memory_;
    std::map<OwnedPiece, Held> held_;
    std::map<std::string, Share> shares_;    // By user.
    std::map<OwnedPiece, Evicted> evicted_;  // By the piece at offset 0.
};

}  // namespace omx
