// Tells the node, ahead of any other frame, that its copy of a file which guests map is stale. They then
// come home before they can hear of the change in another way. It tells the node of removed files in the same frame.
#pragma once
#include "protocol/event/alarm.h"
#include "protocol/transport/link.h"
#include "supervisor/base/options/components.h"

namespace omx {

struct CopyGuardDeps {
    const JobSetup& setup_;
    Loop& loop_;
    Link& link_;
    KeptFiles& kept_;
    ProcessTable& table_;
};

class CopyGuard : CopyGuardDeps {
public:
    explicit CopyGuard(const CopyGuardDeps&);

    // Checks all copies now, for guests that make no calls and for writers that wait for a lease.
    void check();

private:
    Bytes reports();

    Alarm next_check_;
};

// Whether a copy on the node may stand for a shared mapping through this descriptor.
bool may_map_copy(int file, Features);

}  // namespace omx
