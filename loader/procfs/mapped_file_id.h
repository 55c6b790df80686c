// Which file is behind a mapping (docs/internals/file-systems.md#identity). The numbers in /proc/PID/maps do not say
// that on every file system.
#pragma once
#include <string>

#include "loader/os/mount_kinds.h"
#include "loader/procfs/maps.h"

namespace omx {

// Equal ids mean one file. Different ones may still be two names of one file, so a search for the other users of a
// file compares only the numbers.
struct MappedFileId {
    FileId numbers{};
    std::string path;  // Empty where the numbers are unique.

    static MappedFileId of(const MapsEntry&, MountView&);
    bool operator==(const MappedFileId&) const = default;
    bool operator<(const MappedFileId& other) const {
        return numbers == other.numbers ? path < other.path : numbers < other.numbers;
    }
};

// What a mapping of this file shows. On btrfs and overlayfs, stat gives other numbers.
std::optional<MapsEntry> own_mapping_of(int fd);
// Whether this open file is certainly the one behind the mapping.
bool is_mapped_there(int fd, const MapsEntry&);
// Whether it may be: a mapping of it would show the same numbers.
bool may_be_mapped_there(int fd, const MapsEntry&);

}  // namespace omx
