// The body of an `activity` frame from the node. Home's has none.
#pragma once
#include <vector>

#include "protocol/base/types.h"

namespace omx {

// The guests that are new, or have used CPU time, since the node's previous answer.
struct ActivityFrame {
    std::vector<HomePid> guests;
};

}  // namespace omx
