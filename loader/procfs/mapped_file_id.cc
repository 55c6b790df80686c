#include "loader/procfs/mapped_file_id.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <bit>

#include "loader/os/local_files.h"
#include "protocol/base/unique_mapping.h"

namespace omx {
namespace {

// The kernel's own shared memory is on a mount that no table lists.
bool is_kernels_memory(const MapsEntry& mapping) {
    return mapping.path.starts_with("/dev/zero") || mapping.path.starts_with("/memfd:") ||
           mapping.path.starts_with("[anon_shmem:");
}

}  // namespace

MappedFileId MappedFileId::of(const MapsEntry& mapping, MountView& mounts) {
    // A look at an unknown device would take it for a file server's, and slow down all later ones.
    if (mapping.path.empty() || is_kernels_memory(mapping)) return {mapping.id(), ""};
    const bool is_unique = mounts.of_device(mapping.id().device).system.has_unique_inodes;
    return {mapping.id(), is_unique ? "" : mapping.path};
}

std::optional<MapsEntry> own_mapping_of(int fd) {
    const UniqueMapping page(1, PROT_READ, MAP_PRIVATE, fd);
    if (!page) return std::nullopt;
    auto maps = maps_of(HomeTid(gettid()));
    auto found = std::ranges::upper_bound(maps, std::bit_cast<uint64_t>(page.data()), {}, &MapsEntry::end);
    return found == maps.end() ? std::nullopt : std::optional(*found);
}

bool may_be_mapped_there(int fd, const MapsEntry& mapping) {
    struct stat facts{};
    if (fstat(fd, &facts) < 0 || !S_ISREG(facts.st_mode)) return false;
    if (FileId{facts.st_dev, facts.st_ino} == mapping.id()) return true;
    auto own = own_mapping_of(fd);
    return own && own->id() == mapping.id();
}

bool is_mapped_there(int fd, const MapsEntry& mapping) {
    return may_be_mapped_there(fd, mapping) &&
           (link_of_descriptor(fd) == mapping.path || file_system_of(fd).has_unique_inodes);
}

}  // namespace omx
