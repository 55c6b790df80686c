// Whether a file that guests map shared is in somebody else's hands, too.
#pragma once
#include <cstddef>
#include <functional>
#include <string>

#include "protocol/base/types.h"

namespace omx {

// Who, outside of this supervisor, has the file of `fd` mapped shared: a sentence, or empty. `ours` is a mapping of it
// here. Mappings of those who have `left` mean nothing.
std::string somebody_else_has(int fd, const std::byte* ours, const std::function<bool(HomePid)>& left);

// `fd` is open for reading only.
bool somebody_has_it_to_write(int fd);

}  // namespace omx
