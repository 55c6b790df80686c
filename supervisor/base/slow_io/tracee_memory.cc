#include "supervisor/base/slow_io/tracee_memory.h"

#include <fcntl.h>
#include <fmt/core.h>

#include <algorithm>
#include <cstring>

#include "loader/image/image_check.h"
#include "loader/os/mount_kinds.h"
#include "loader/os/process_locks.h"
#include "loader/pages/page_source.h"
#include "loader/procfs/maps.h"

namespace omx {

bool TraceeMemory::is_served(GuestAddr at, size_t bytes) const {
    MountView mounts(thread_);
    if (!bytes || at.value >= kUserEnd || (!has_seen_file_servers() && !mounts.may_reach_servers())) return false;
    const uint64_t first = at.value / kPage, end = at.value + std::min<uint64_t>(bytes, kUserEnd - at.value);
    std::vector<uint64_t> words((end - 1) / kPage - first + 1);
    const UniqueFd pagemap(open(fmt::format("/proc/{}/pagemap", thread_.value).c_str(), O_RDONLY | O_CLOEXEC));
    std::ignore =
        pread(pagemap.get(), words.data(), std::span(words).size_bytes(), static_cast<off_t>(first * sizeof(uint64_t)));
    if (std::ranges::all_of(words, is_own_page)) return false;
    return std::ranges::any_of(maps_of(thread_), [&](const MapsEntry& mapping) {
        if (!mapping.inode || mapping.end <= at.value || end <= mapping.start) return false;
        auto from = std::max(mapping.start / kPage, first) - first,
             to = std::min(mapping.end / kPage - first, words.size());
        return !std::ranges::all_of(std::span(words).subspan(from, to - from), is_own_page) &&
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
