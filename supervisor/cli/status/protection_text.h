// How commands show whether a process would survive the death of its node. A status is missing for a process that is
// not traced.
#pragma once
#include "protocol/recovery/messages.h"

namespace omx {

class Json;

using KnownProtection = std::optional<checkpoint::ProtectionStatus>;

// Four columns at most.
std::string protection_as_column(const PlacedFrame&, const KnownProtection&);
// What follows a row of `ps --long`, whose columns are released.
std::string protection_remarks(const KnownProtection&);
// Whole lines.
std::string protection_in_full(const PlacedFrame&, const KnownProtection&);
// Adds the fields to an object.
Json with_protection(Json, const PlacedFrame&, const KnownProtection&);

}  // namespace omx
