// Tells the node, ahead of any other frame, that its copy of a file which guests map is stale. They then
// come home before they can hear of the change in another way.
#pragma once
#include "protocol/event/alarm.h"
#include "protocol/transport/link.h"

namespace omx {

struct JobSetup;
class KeptFiles;
class ProcessTable;

class CopyGuard {
public:
    CopyGuard(const JobSetup&, Loop&, Link&, KeptFiles&, ProcessTable&);

    // Checks all copies now, for guests that make no calls and for writers that wait for a lease.
    void check();

private:
    Bytes reports();

    const JobSetup& setup_;
    Link& link_;
    KeptFiles& kept_;
    ProcessTable& table_;
    Alarm next_check_;
};

// Whether a copy on the node may stand for a shared mapping through this descriptor.
bool may_map_copy(int file, Features);

}  // namespace omx
