// Serves read and lseek on delegated files, and fetches ahead of sequential readers.
#pragma once
#include "remote/delegation/delegation.h"

namespace omx {

class FileReader {
public:
    FileReader(DelegationOutbox& outbox, Freshness& freshness) : outbox_(outbox), freshness_(freshness) {}

    CallOutcome read(Delegation&, GuestThread&, const GuestTransfer&);
    CallOutcome seek(Delegation&, int64_t distance, uint64_t whence);

private:
    bool is_current(const Delegation&);
    void move_offset(Delegation&, int64_t distance);

    DelegationOutbox& outbox_;
    Freshness& freshness_;
};

}  // namespace omx
