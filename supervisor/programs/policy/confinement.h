// Enforces `deny-paths` and `deny-calls` (docs/reference/policy.md).
#pragma once
#include "policy/rules/program_rules.h"
#include "protocol/base/result.h"
#include "protocol/base/types.h"
#include "protocol/syscalls/table.h"
#include "supervisor/base/options/steering.h"

namespace omx {

class DeputyInjector;

// Whether any rule denies paths or calls. Every exec of a job must then be seen, even if the job never leaves home.
bool confines_programs(const Policy&);

// Whether the process may be under a Landlock ruleset that is not ours. The kernel shows only what precedes one.
bool may_have_confined_itself(HomePid, const Steering&);

// Makes a process that stands at the end of its execve restrict itself. False: it has been killed meanwhile.
Result<bool> confine(DeputyInjector&, HomePid, const Confinement&);

// Of a forwarded call, for what Landlock does not cover: other protocols than TCP, and programs in a memfd.
bool is_denied(const Steering&, uint32_t nr, const CallArgs&);

}  // namespace omx
