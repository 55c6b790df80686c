// What the supervisor needs in order to use a process's files in its place, as the caches and delegations do.
#pragma once
#include "protocol/base/types.h"

namespace omx {

// Under a limit on the size of files, SIGXFSZ would go to the supervisor. The pid 0 means this process.
bool has_size_limit(HomePid);

// Whether the kernel would make no difference between a process of home and us when one of us makes a call on a
// descriptor that both have (F22). What a process does natively nobody sees, so it is asked for before each journey.
bool has_our_rights(HomePid);

}  // namespace omx
