// The messages in a `mapping` frame (docs/internals/shared-memory.md). A body is any number of them.
#pragma once
#include "protocol/wire/codec.h"

namespace omx::mapping {

constexpr uint64_t kChunkBytes = 256 << 10;

// ---- from the node ----

// Asks for the next content of a large shared file.
struct Fill {
    uint64_t handle = 0, offset = 0;
};

// What guests have stored. Only the bytes whose bit is set in `mask` count.
struct Stores {
    uint64_t handle = 0, offset = 0;
    View mask, data;

    [[nodiscard]] bool fits(uint64_t file_bytes) const {
        return offset <= file_bytes && data.size() <= file_bytes - offset && mask.size() == (data.size() + 7) / 8;
    }
    // No other byte is written, since a process at home may be storing to it.
    void apply_to(std::byte* target) const {
        for (size_t at = 0; at < data.size(); at += 8) {
            auto bits = std::to_integer<unsigned>(mask[at / 8]);
            size_t bytes = std::min<size_t>(8, data.size() - at);
            if (bits == 0xff && bytes == 8) std::memcpy(target + at, &data[at], 8), bits = 0;
            for (size_t i = 0; bits && i < bytes; i++, bits >>= 1)
                if (bits & 1) target[at + i] = data[at + i];
        }
    }
};

// The thread is to leave its wait on remote memory, because its process is about to move.
struct EndWait {
    int32_t tid = 0;
};

// No guest maps this removed file any more.
struct Unmapped {
    uint64_t device = 0, inode = 0;
};

using FromNode = std::variant<Fill, Stores, EndWait, Unmapped>;

// ---- from home ----

// At `offset` the file has so many zeroes, and then `data`.
struct Filling {
    uint64_t handle = 0, offset = 0, zeroes = 0;
    View data;
};

// The guests that map a read-only copy of this file must come home.
struct Stale {
    uint64_t device = 0, inode = 0;
    int64_t mtime_ns = 0;
};

// This file has no name any more, so home wants to hear when no guest maps it.
struct Removed {
    uint64_t device = 0, inode = 0;
};

using FromHome = std::variant<Filling, Stale, Removed>;

}  // namespace omx::mapping
