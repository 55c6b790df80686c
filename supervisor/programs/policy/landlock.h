// Turns a confinement into a Landlock ruleset (landlock(7)).
#pragma once
#include <functional>
#include <memory>

#include "policy/rules/program_rules.h"
#include "protocol/base/result.h"
#include "protocol/base/types.h"

namespace omx {

// The argument of landlock_create_ruleset. Debian 12's header lacks the second field.
struct HandledAccess {
    uint64_t files = 0, network = 0;
};
// Both are 0 if Landlock has nothing to add. It fails if the kernel cannot enforce the confinement.
Result<HandledAccess> access_handled_for(const Confinement&);

// Landlock only grants. So each entry of each directory above a denied path gets a rule, but for that path.
Status grant_all_but(int ruleset, HomePid, const Confinement&, HandledAccess);

// If those entries may be served, a file thread finds them, and `done` runs in the loop. For as long as the result
// lives, grant_all_but uses them for this process. Null if there is no need; then `done` is not run.
std::shared_ptr<void> find_granted_files(HomePid, const Confinement&, std::function<void()> done);

}  // namespace omx
