// A room is a big private mapping that the destination of a pre-copy maps in advance (docs/internals/migration.md).
#pragma once
#include <span>

#include "loader/image/image.h"
#include "loader/os/address_ranges.h"
#include "protocol/wire/frames.h"

namespace omx {

// For a process that runs. There are none if it has little memory.
std::vector<Room> choose_rooms(HomePid, size_t most);
// For a process that has been dumped.
std::vector<Room> rooms_in(std::span<const Region>);
Ranges ranges_of(std::span<const Room>);
// Each range may lie in several rooms side by side.
bool lie_in(std::span<const Room>, std::span<const AddressRange>);

}  // namespace omx
