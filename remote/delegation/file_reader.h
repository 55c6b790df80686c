// Serves read and lseek on delegated files, and fetches ahead of sequential readers.
#pragma once
#include "remote/delegation/delegation.h"

namespace omx {

class FileReader {
public:
    FileReader(DelegationOutbox& outbox, Freshness& freshness) : outbox_(outbox), freshness_(freshness) {}

    CallOutcome read(Delegation&, GuestThread&, const GuestTransfer&);
    CallOutcome seek(Delegation&, int64_t distance, uint64_t whence);
    Loan lend(const Delegation&);
    // What is here of the next bytes. It fetches ahead as a read of them would.
    std::vector<View> peek(Delegation&, uint32_t bytes);
    void move_offset(Delegation&, int64_t distance);

private:
    bool is_current(const Delegation&);
    void fetch(Delegation&, ReadBuffer::Range);

    DelegationOutbox& outbox_;
    Freshness& freshness_;
};

}  // namespace omx
