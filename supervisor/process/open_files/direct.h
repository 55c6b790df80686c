// What the supervisor needs in order to use a process's files in its place, as the caches and delegations do.
#pragma once
#include "protocol/base/types.h"

namespace omx {

// False if a file size limit is set: SIGXFSZ would go to the supervisor.
bool may_run_calls_directly();

// Whether the kernel would make no difference between a process of home and us when one of us makes a call on a
// descriptor that both have (F22). What a process does natively nobody sees, so it is asked for before each journey.
bool has_our_rights(HomePid);

}  // namespace omx
