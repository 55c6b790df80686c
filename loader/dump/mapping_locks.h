// A flock or an OFD lock belongs to an open file, which a mapping keeps alive after its descriptor is closed. A copy on
// a node does not, so a process that maps a file with such a lock runs at home.
#pragma once
#include <functional>
#include <span>

#include "loader/procfs/maps.h"

namespace omx {

constexpr std::string_view kMapsLockedFile = "a file that it maps has a lock, which its mapping may have to keep";

// Whether the open file behind a descriptor holds such a lock.
bool holds_open_file_lock(HomeTid, int number);

// For a process at home with these mappings. `matters` says for which of them a move could change such a lock.
Status check_mapping_locks(std::span<const MapsEntry>, const std::function<bool(const MapsEntry&)>& matters);

}  // namespace omx
