// The pieces of one file that the node holds or has requested, and the choice of the next ones.
#pragma once
#include <map>
#include <optional>

#include "protocol/base/bytes.h"

namespace omx {

class ReadBuffer {
public:
    static constexpr int64_t kMaxBytes = 4 << 20;
    struct Range {
        int64_t offset = 0;
        uint32_t bytes = 0;
        bool is_for_cache = false;  // Of a request: the piece cache should answer it.
    };

    ReadBuffer() = default;
    ReadBuffer(int64_t file_bytes, int64_t offset, View data);

    [[nodiscard]] int64_t file_bytes() const { return file_bytes_; }
    [[nodiscard]] int64_t held_bytes() const { return held_bytes_; }
    // From now on it requests whole pieces of the piece cache, except for short scattered reads.
    void prefer_whole_pieces() { prefers_whole_pieces_ = true; }
    // Whether something is on its way, and all of it through the piece cache.
    [[nodiscard]] bool awaits_only_cache() const;
    // All that a read of this range gives, or nothing if a part is missing.
    [[nodiscard]] std::optional<std::vector<View>> find(Range) const;
    // As much of its beginning as is here.
    [[nodiscard]] std::vector<View> find_front(Range) const;
    // What to fetch for this read and, if the reader is sequential, for its next ones. It counts as requested.
    std::vector<Range> request(Range);
    // False if no such piece was requested.
    bool store(int64_t offset, View data);
    // Follows a write. False if that is not possible, because the buffer does not hold the whole file.
    bool patch(int64_t offset, View data);

private:
    struct Piece {
        uint32_t bytes = 0;
        uint32_t run_bytes = 0;  // How much has been fetched in sequence before it.
        bool is_for_cache = false;
        uint64_t age = 0;
        Bytes data;  // Empty while it is on its way.
    };
    using Pieces = std::map<int64_t, Piece>;
    [[nodiscard]] Pieces::const_iterator piece_at(int64_t offset) const;
    Range add_piece(int64_t offset, int64_t needed_end);
    void evict(int64_t kept_from, int64_t kept_end);

    Pieces pieces_;
    int64_t file_bytes_ = 0, held_bytes_ = 0;
    uint64_t last_age_ = 0;
    bool prefers_whole_pieces_ = false;
};

}  // namespace omx
