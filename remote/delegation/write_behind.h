// Lets writes and changes of attributes leave without a reply: to files within a window, and to streams by credit.
#pragma once
#include <deque>

#include "remote/delegation/delegation.h"

namespace omx {

class WriteBehind {
public:
    WriteBehind(DelegationOutbox& outbox, Freshness& freshness) : outbox_(outbox), freshness_(freshness) {}

    CallOutcome write(Delegation&, GuestThread&, const GuestTransfer&);
    // fchmod, fchown, or utimensat without a path.
    CallOutcome set_attributes(Delegation&, GuestThread&, const GuestCall&);
    void on_credit(Delegation&, const delegation::Credit&);

private:
    // A part of the window, which is free again when that renewal is answered.
    struct Batch {
        uint64_t renewal = 0, space = 0;
    };
    bool fits_window(uint64_t space);
    void take_from_window(uint64_t space);
    bool may_write(const Delegation&);
    CallOutcome write_to_stream(Delegation&, GuestThread&, const GuestTransfer&);

    DelegationOutbox& outbox_;
    Freshness& freshness_;
    std::deque<Batch> batches_;
    uint64_t unconfirmed_ = 0, unbatched_ = 0;  // The disk space that writes may take at home.
    Bytes data_;
};

}  // namespace omx
