// Lets writes leave without a reply: to files within a window, and to streams by credit.
#pragma once
#include <deque>

#include "remote/files/delegation/delegation.h"

namespace omx {

class WriteBehind {
public:
    WriteBehind(DelegationOutbox& outbox, Freshness& freshness) : outbox_(outbox), freshness_(freshness) {}

    CallOutcome write(Delegation&, GuestThread&, const GuestTransfer&);
    void on_credit(Delegation&, const delegation::Credit&);
    // Reserves up to so much for writes of the guest's island, until end_loans().
    Loan lend(const Delegation&, uint64_t bytes);
    void end_loans(HomePid);
    // Queues a write that has been allowed. The caller has the outbox send it.
    void enqueue(Delegation&, HomeTid, std::optional<int64_t> position, View data);

private:
    // A part of the window, which is free again when that renewal is answered.
    struct Batch {
        uint64_t renewal = 0, space = 0;
    };
    bool fits_window(uint64_t space);
    void take_from_window(uint64_t space);
    bool may_write(const Delegation&);

    DelegationOutbox& outbox_;
    Freshness& freshness_;
    std::deque<Batch> batches_;
    uint64_t unconfirmed_ = 0, unbatched_ = 0;  // The disk space that writes may take at home.
    std::map<HomePid, uint64_t> loans_;
    uint64_t lent_ = 0;  // Their sum.
    Bytes data_;
};

}  // namespace omx
