// Lets writes and changes of attributes leave without a reply: to files within a window, and to streams by credit.
#pragma once
#include "remote/delegation/delegation.h"
#include "remote/delegation/written_files.h"

namespace omx {

class WriteBehind {
public:
    WriteBehind(DelegationOutbox& outbox, Freshness& freshness, WrittenFiles& written)
        : outbox_(outbox), freshness_(freshness), written_(written) {}

    CallOutcome write(Delegation&, GuestThread&, const GuestTransfer&);
    // fchmod, fchown, or utimensat without a path.
    CallOutcome set_attributes(Delegation&, GuestThread&, const GuestCall&);
    void on_written(const delegation::Written& written) { unconfirmed_ -= std::min(unconfirmed_, written.bytes); }
    void on_credit(Delegation&, const delegation::Credit&);

private:
    bool may_write(const Delegation&);
    CallOutcome write_to_stream(Delegation&, GuestThread&, const GuestTransfer&);

    DelegationOutbox& outbox_;
    Freshness& freshness_;
    WrittenFiles& written_;
    uint64_t unconfirmed_ = 0;
    Bytes data_;
};

}  // namespace omx
