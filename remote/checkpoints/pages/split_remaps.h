// Finds an mremap that would fail only because write tracking keeps like mappings apart. At home they merge again.
#pragma once
#include <set>

#include "protocol/base/types.h"

namespace omx {

struct GuestThread;

class SplitRemaps {
public:
    // For a thread that is stopped in front of mremap. Home may have no room, so each guest tries only once.
    bool should_go_home(GuestThread&);
    void forget(HomePid pid) { have_tried_.erase(pid); }

private:
    std::set<HomePid> have_tried_;
};

}  // namespace omx
