// Only neighbouring releases work together (docs/admin/upgrading.md).
#pragma once
#include "protocol/wire/frames.h"

namespace omx {

// The version to speak with the sender of `theirs`. The error names the remedy, and calls the two ends `peer` and
// `self`.
Result<uint32_t> version_with(const Hello& theirs, std::string_view peer, std::string_view self);

}  // namespace omx
