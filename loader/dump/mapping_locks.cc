#include "loader/dump/mapping_locks.h"

#include <fmt/core.h>
#include <sys/mman.h>

#include <fstream>
#include <set>

#include "protocol/base/file_systems.h"

namespace omx {
namespace {

// The lines of /proc/locks or of an fdinfo that tell of such a lock.
std::string open_file_locks_in(const std::string& path) {
    std::ifstream text(path);
    std::string locks;
    for (std::string line; std::getline(text, line);)
        if (line.contains(": FLOCK ") || line.contains(": OFDLCK ")) locks += line + '\n';
    return locks;
}

}  // namespace

bool holds_open_file_lock(HomeTid tid, int number) {
    return !open_file_locks_in(fmt::format("/proc/{}/fdinfo/{}", tid.value, number)).empty();
}

// Reading /proc/locks takes 10 ms and more, so it is left out for a process that maps only code and the system's files.
Status check_mapping_locks(std::span<const MapsEntry> maps, const std::function<bool(const MapsEntry&)>& is_copied) {
    std::set<FileId> code;
    for (const auto& mapping : maps)
        if (mapping.prot & PROT_EXEC) code.insert(mapping.id());
    std::optional<std::string> locks;
    for (const auto& mapping : maps) {
        if (!mapping.inode || code.contains(mapping.id()) || is_system_path(mapping.path) || !is_copied(mapping))
            continue;
        if (!locks) locks = open_file_locks_in("/proc/locks");
        if (locks->contains(fmt::format(" {:02x}:{:02x}:{} ", mapping.dev_major, mapping.dev_minor, mapping.inode)))
            return fail(fmt::format("{} ({})", kMapsLockedFile, mapping.path));
    }
    return {};
}

}  // namespace omx
