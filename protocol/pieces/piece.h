// The unit in which big files are cached on a node and passed between nodes (docs/internals/piece-cache.md).
#pragma once
#include "protocol/wire/codec.h"
#include "protocol/wire/frames.h"

namespace omx::pieces {

constexpr uint64_t kPieceBytes = 64 << 10;
constexpr size_t kMaxRequests = 512;  // That one connection may have open.

// One state of one of home's files: a cacheable file key without its handle.
struct ContentId {
    uint64_t device = 0, inode = 0, bytes = 0;
    int64_t mtime_ns = 0, ctime_ns = 0;
    auto operator<=>(const ContentId&) const = default;

    static ContentId of(const FileKey& key) { return {key.device, key.inode, key.bytes, key.mtime_ns, key.ctime_ns}; }
};

struct PieceId {
    ContentId content;
    uint64_t offset = 0;
    auto operator<=>(const PieceId&) const = default;

    [[nodiscard]] bool is_valid() const {
        return offset % kPieceBytes == 0 && offset < content.bytes && content.bytes <= INT64_MAX;
    }
    [[nodiscard]] size_t bytes() const { return std::min(kPieceBytes, content.bytes - offset); }
};

// The open file from which home reads a piece.
struct HomeFile {
    bool is_delegated = false;
    uint64_t id = 0;  // Of the delegation, or the handle of a mapped file.
    auto operator<=>(const HomeFile&) const = default;
};

}  // namespace omx::pieces
