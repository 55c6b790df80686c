// Whether a file that guests map shared is in somebody else's hands, too.
#pragma once
#include <functional>
#include <string>

#include "protocol/base/types.h"

namespace omx {

// Names a process that has the file of `fd` open or mapped shared and is not in the group, or is empty. It finds those
// that share this very open file, which a lease cannot hold up. Remote memory counts even within the group.
std::string find_other_user(int fd, const std::function<bool(HomePid)>& is_in_group);

// Whether that thread has a descriptor of the open file `fd`, or, if the file has no name, any descriptor of the file.
bool has_descriptor_of(HomeTid, int fd);

// `fd` is open for reading only.
bool somebody_has_it_to_write(int fd);

}  // namespace omx
