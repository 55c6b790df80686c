// Makes a private file that disappears with its last descriptor.
#pragma once
#include <string>

#include "protocol/base/unique_fd.h"

namespace omx {

// If the descriptor is invalid, errno says why.
UniqueFd create_without_name(const std::string& directory);

}  // namespace omx
