// Home's half of shared mappings above kMaxSharedBytes (docs/internals/shared-memory.md). It sends their content, and
// applies the guests' stores.
#pragma once
#include "protocol/delegation/mapping_messages.h"
#include "supervisor/process/open_files/shared_files.h"

namespace omx {

class LargeMappings {
public:
    LargeMappings(Link& link, SharedFiles& shared) : link_(link), shared_(shared) {}

    // An error ends the link.
    Status apply(const mapping::Fill&);
    Status apply(const mapping::Stores&);

private:
    Link& link_;
    SharedFiles& shared_;
    Bytes data_;
};

}  // namespace omx
