// What statx tells of a file beyond stat, so that a node can give home's answer byte for byte.
#pragma once
#include <sys/stat.h>

#include <optional>

#include "protocol/wire/codec.h"

namespace omx {

struct StatxExtras {
    uint32_t mask = 0;         // The fields that the kernel gives if it is asked for all that are cached.
    uint32_t volunteered = 0;  // Those that it gives if it is asked for none.
    uint64_t attributes = 0, known_attributes = 0;
    int64_t birth_seconds = 0;
    uint32_t birth_nanoseconds = 0;
    uint64_t mount = 0, subvolume = 0;

    // Of a local file. Nothing unless the kernel's answers can be rebuilt from `facts` and the result, so a file that
    // has just changed and a newer kernel's further fields do no harm.
    static std::optional<StatxExtras> of(int fd, const struct stat& facts);
    // Whether a call with these arguments is valid and asks only for cached fields.
    static bool can_answer(uint32_t flags, uint32_t wanted);
    [[nodiscard]] struct statx answer(const struct stat& facts, uint32_t wanted) const;
};

}  // namespace omx
