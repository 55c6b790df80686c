#include "loader/dump/mapping_locks.h"

#include <fmt/core.h>
#include <sys/mman.h>

#include <algorithm>
#include <set>

#include "loader/os/cpu_usage.h"
#include "loader/procfs/descriptor_info.h"
#include "protocol/base/file_systems.h"

namespace omx {

bool holds_open_file_lock(HomeTid tid, int number) {
    return std::ranges::any_of(DescriptorInfo(tid, number).locks(), &ListedLock::is_of_open_file);
}

// Reading /proc/locks takes 10 ms and more, so it is left out for a process that maps only code and the system's files.
Status check_mapping_locks(std::span<const MapsEntry> maps, const std::function<bool(const MapsEntry&)>& matters) {
    std::set<FileId> code;
    for (const auto& mapping : maps)
        if (mapping.prot & PROT_EXEC) code.insert(mapping.id());
    std::optional<std::vector<ListedLock>> locks;
    for (const auto& mapping : maps) {
        if (!mapping.inode || code.contains(mapping.id()) || is_system_path(mapping.path) || !matters(mapping))
            continue;
        if (!locks) locks = locks_listed_in(read_proc_file("/proc/locks"));
        const auto file = fmt::format("{:02x}:{:02x}:{}", mapping.dev_major, mapping.dev_minor, mapping.inode);
        for (const auto& lock : *locks)
            if (lock.is_of_open_file() && lock.file == file)
                return fail(fmt::format("{} ({})", kMapsLockedFile, mapping.path));
    }
    return {};
}

}  // namespace omx
