// Who may see and move a user's processes: he, root, and members of the groups that his policy file names
// (docs/reference/policy.md; $XDG_CONFIG_HOME/omxsup/policy.toml, ~/.config by default). It is read anew for whoever asks, so
// that a change counts for jobs that run already.
#pragma once
#include "protocol/base/result.h"

namespace omx {

enum class Standing { owner, mover };          // root counts as the owner

// Of who is at the other end of a unix socket, as the kernel says. The error is for him.
Result<Standing> standing_of(int socket);

}  // namespace omx
