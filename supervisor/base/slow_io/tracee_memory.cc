#include "supervisor/base/slow_io/tracee_memory.h"

#include <algorithm>
#include <cstring>

#include "loader/image/image_check.h"
#include "loader/os/mount_kinds.h"
#include "loader/os/process_locks.h"
#include "loader/procfs/maps.h"
#include "loader/procfs/page_map.h"

namespace omx {

bool TraceeMemory::is_served(GuestAddr at, size_t bytes) const {
    MountView mounts(thread_);
    if (!bytes || at.value >= kUserEnd || (!has_seen_file_servers() && !mounts.may_reach_servers())) return false;
    const uint64_t end = at.value + std::min<uint64_t>(bytes, kUserEnd - at.value);
    const Ranges all{{at.value / kPage * kPage, (end + kPage - 1) / kPage * kPage}};
    auto others = without(all, PageMap(thread_).select(all, is_own_page).value_or(Ranges()));
    return !others.empty() && std::ranges::any_of(maps_of(thread_), [&](const MapsEntry& mapping) {
        return mapping.inode && overlaps(others, {mapping.start, mapping.end}) &&
               mounts.of_device(mapping.id().device).is_served;
    });
}

size_t TraceeMemory::read(GuestAddr from, std::span<std::byte> out) {
    if (!is_served(from, out.size())) return ProcessMemory::read(from, out);
    auto read = ask_on_thread(thread_, [tid = thread_, from, size = out.size()] {
        ProcessMemory memory(tid);
        std::string bytes(size, '\0');
        bytes.resize(memory.read(from, std::as_writable_bytes(std::span(bytes))));
        return bytes;
    });
    if (read) std::memcpy(out.data(), read->data(), read->size());
    return read ? read->size() : 0;
}

size_t TraceeMemory::write(GuestAddr to, View in) {
    return is_served(to, in.size()) ? 0 : ProcessMemory::write(to, in);
}

}  // namespace omx
