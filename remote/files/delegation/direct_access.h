// Direct file system access (DFSA): a guest uses a file that this node exports, and the data stays here. Home's mount
// still has the descriptor, with its flags and locks (docs/reference/mfs.md).
#pragma once
#include "remote/files/delegation/delegation.h"

namespace omx {

struct DirectFile {
    UniqueFd file;
    UniqueFd tie;  // The file server closes it before the mount's locks end, and when the mount caches the file.

    [[nodiscard]] bool is_revoked() const;
};

// The right to write without home's knowledge. It counts from when the node asked, so that it ends before home gives a
// guest up, however late the answer has come. The clock runs on while the machine sleeps.
class WriteLease {
public:
    using Time = std::chrono::nanoseconds;
    static Time now();

    void renew(Time asked);
    [[nodiscard]] bool holds() const { return now() < until_; }

private:
    Time until_{};
};

class DirectAccess {
public:
    DirectAccess(int file_server, DelegationOutbox& outbox) : file_server_(file_server), outbox_(outbox) {}

    // Null unless this node's file server has given out that handle.
    [[nodiscard]] std::shared_ptr<const DirectFile> open(View handle) const;
    WriteLease& lease() { return lease_; }
    // Reads and writes that have an offset here, lseek and fstat. A write has to wait if the lease has run out.
    CallOutcome serve(Delegation&, GuestThread&, const GuestCall&);
    // By how much home must first advance an offset that others share. 0: this call needs no such step.
    static uint32_t bytes_to_reserve(const Delegation&, GuestThread&, const GuestCall&);
    // The result of the call. A negative offset appends.
    int64_t transfer(int file, GuestThread&, const GuestCall&, int64_t offset);
    void count(Delegation&, int64_t bytes);
    // A migration finds the file of a mapping by this.
    // False if the guest must map a copy instead.
    bool note_mapped(int file, const FileKey&);
    [[nodiscard]] const FileKey* mapped_file(FileId) const;

private:
    void set_offset(Delegation&, int64_t offset);

    int file_server_;
    DelegationOutbox& outbox_;
    std::map<FileId, FileKey> mapped_;
    WriteLease lease_;
    Bytes buffer_;
};

}  // namespace omx
