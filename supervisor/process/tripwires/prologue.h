// Moves the first instructions of a function, to make room for a jump. It knows only those that begin the functions of
// glibc that get tripwires.
#pragma once
#include <optional>

#include "protocol/base/bytes.h"

namespace omx {

constexpr size_t kJumpBytes = 5;

// Both give nothing if a distance exceeds 32 bits.
std::optional<Bytes> encode_jump(uint64_t from, uint64_t to);
// The whole instructions that a jump at `from` would overwrite, as they have to be at `to`.
std::optional<Bytes> move_prologue(View code, uint64_t from, uint64_t to);

struct OwnRead {
    size_t at = 0;
    bool is_tail_call = false;  // The stack and the arguments are untouched there, so a jump to read can replace it.
};
// Finds the system call read at the start of a function.
std::optional<OwnRead> find_own_read(View code);

}  // namespace omx
