// Home's half of shared mappings above kMaxSharedBytes (docs/shared-memory.md). It sends the content of writable ones
// and applies the guests' stores, and it guards the copies that stand for read-only ones.
#pragma once
#include "protocol/delegation/mapping_messages.h"
#include "protocol/event/alarm.h"
#include "supervisor/process/shared_files.h"

namespace omx {

class JobReport;
struct JobSetup;
class KeptFiles;

class LargeMappings {
public:
    LargeMappings(const JobSetup&, Loop&, Link&, SharedFiles&, KeptFiles&, JobReport&);

    // These are false if the message makes no sense.
    bool apply(const mapping::Fill&);
    bool apply(const mapping::Stores&);

private:
    bool read(const SharedFiles::File&, uint64_t offset);
    bool store(SharedFiles::File&, const mapping::Stores&);
    Bytes stale_copies();
    void check_copies();

    const JobSetup& setup_;
    Link& link_;
    SharedFiles& shared_;
    KeptFiles& kept_;
    JobReport& report_;
    Alarm next_check_;
    Bytes data_;
    uint64_t last_failed_ = 0;
};

// Whether a copy on the node may stand for a shared mapping through this descriptor.
bool may_map_copy(int file, Features);

}  // namespace omx
