// A node divides a read or write of a file that is longer than a frame (remote/forwarding/syscalls/long_transfers.cc).
// The thread cannot stop between the pieces, so home must not make a later one wait for a checkpoint. A piece therefore
// names its place in the sixth argument, which read, write, pread64 and pwrite64 ignore. The values are no valid
// addresses, and a call that has one by chance is only protected less well.
#pragma once
#include <cstdint>

#include "protocol/syscalls/table.h"

namespace omx {

enum class TransferPiece : uint64_t { none = 0, first = 0x6f6d'7870'6965'6330, later = 0x6f6d'7870'6965'6331 };

constexpr TransferPiece transfer_piece_of(const CallArgs& args) {
    for (auto piece : {TransferPiece::first, TransferPiece::later})
        if (args[5] == static_cast<uint64_t>(piece)) return piece;
    return TransferPiece::none;
}

}  // namespace omx
