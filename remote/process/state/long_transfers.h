// A read or write of more than a frame holds, as the worker keeps it while it is made piece by piece (long_transfers.cc).
#pragma once
#include "protocol/syscalls/guest_memory.h"
#include "protocol/syscalls/table.h"
#include <deque>
#include <optional>
#include <vector>

namespace omx {

struct LongTransfer {
    struct Buffer { uint64_t at = 0, bytes = 0; };       // an iovec
    struct Call { uint32_t nr = 0; CallArgs args{}; };

    // Of read, write and their kin, which name one or, with `vectors`, many. Empty: they can't be read.
    static std::vector<Buffer> buffers_of(const CallArgs&, bool vectors, GuestMemory&);
    // nullopt: the call is another one, or a short one, or one that the kernel refuses as a whole.
    static std::optional<LongTransfer> of(const Call&, GuestMemory&);
    Call next_piece() const;
    // Takes that piece's result. False: the transfer is over.
    bool goes_on_after(int64_t result);

    Call whole;                                          // as the guest has made it
    bool writes = false;
    std::optional<uint64_t> offset;                      // else the file's own
    std::deque<Buffer> left;
    uint64_t done = 0;                                   // bytes
    bool begun = false;                                  // it is known to be a file's
};

}  // namespace omx
