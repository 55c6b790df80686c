// Serves read and lseek on delegated files, and fetches ahead of sequential readers.
#pragma once
#include "remote/files/delegation/delegation.h"

namespace omx {

class PieceReader;

// Whether it is a read or pread that does not fit into a ReadBuffer.
bool is_long_read(const GuestCall&);

class FileReader {
public:
    // Gets what the piece cache has delivered. The data is empty if the file has changed or cannot be read.
    using OnData = std::function<void(const delegation::Data&)>;
    FileReader(DelegationOutbox& outbox, Freshness& freshness, PieceReader& pieces, OnData on_data)
        : outbox_(outbox), freshness_(freshness), pieces_(pieces), on_data_(std::move(on_data)) {}

    CallOutcome read(Delegation&, GuestThread&, const GuestTransfer&);
    // It fills the guest's buffer as the pieces arrive, and moves the offset only at the end.
    CallOutcome read_long(Delegation&, GuestThread&, ParkedCall&);
    CallOutcome seek(Delegation&, int64_t distance, uint64_t whence);
    Loan lend(const Delegation&);
    // What is here of the next bytes. It fetches ahead as a read of them would.
    std::vector<View> peek(Delegation&, uint32_t bytes);
    void move_offset(Delegation&, int64_t distance);

private:
    bool is_current(const Delegation&);
    void fetch(Delegation&, ReadBuffer::Range);
    void fetch_from_cache(delegation::Id, const pieces::ContentId&, ReadBuffer::Range);

    DelegationOutbox& outbox_;
    Freshness& freshness_;
    PieceReader& pieces_;
    OnData on_data_;
};

}  // namespace omx
