// A write to a pipe, a stream socket or a terminal that travels for longer than a timer takes to ring again: each time a signal
// overtakes it, and it begins anew. Natively a handler would have made it a short write. So here it is made shorter until it gets
// through, and so is what the program writes of the rest. Any other write stays whole.
#pragma once
#include "remote/process/state/long_transfers.h"

namespace omx {

class OvertakenWrite {
public:
    using Call = LongTransfer::Call;

    // What goes home for this call of the guest.
    Call instead_of(const Call&, GuestMemory&);
    // Home's answers to what has gone: a signal came first, and it is a stream that it goes to; or it has been made.
    void overtaken(const Call&, GuestMemory&);
    void made(const Call&, int64_t result);

private:
    bool is_to_it(const Call&) const;

    uint64_t fd_ = 0, left_ = 0;         // bytes that the program has yet to write; 0: there is no such write
    uint64_t most_ = 0;                  // bytes in one call
    unsigned in_a_row_ = 0;              // times that it has been overtaken
};

}  // namespace omx
