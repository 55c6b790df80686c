#include "supervisor/saving/dump/outside_holders.h"

#include <linux/kcmp.h>
#include <sys/syscall.h>

#include "loader/dump/held_files.h"
#include "loader/os/cpu_usage.h"
#include "loader/os/local_files.h"
#include "loader/os/task_status.h"
#include "loader/procfs/mapped_file_id.h"

namespace omx {

OutsideHolders::OutsideHolders(const std::vector<SavedProcess>& members) {
    std::set<pid_t> inside{getpid()};
    for (const auto& process : members) {
        inside.insert(process.home_pid);
        for (const auto& each : maps_of(HomeTid(process.home_pid)))
            if (each.shared && !each.path.ends_with(" (deleted)")) names_[each.id()] = each.path;
    }
    ancestors_ = ancestors_of(HomePid(members.front().home_pid));
    search_holders([&](HomePid pid) {
        if (inside.contains(pid.value) || TaskStatus(pid).name().starts_with("omxsup")) return false;
        processes_.push_back(pid);
        for (const auto& [link, number] : descriptors_unless_locked(HomeTid(pid.value)))
            descriptors_.emplace(link, std::pair(pid, number));
        return false;
    });
}

std::optional<HomePid> OutsideHolders::holder_of(const std::string& link, uint64_t inode) const {
    for (auto [each, end] = descriptors_.equal_range(link); each != end; ++each) {
        auto [pid, number] = each->second;
        if (auto file = cached_id_of(HomeTid(pid.value), number); file && file->inode == inode) return pid;
    }
    return std::nullopt;
}

std::optional<HomePid> OutsideHolders::sharer_of(const std::string& link, int fd) const {
    for (auto [each, end] = descriptors_.equal_range(link); each != end; ++each)
        if (auto [pid, number] = each->second; syscall(SYS_kcmp, getpid(), pid.value, KCMP_FILE, fd, number) == 0)
            return pid;
    return std::nullopt;
}

Writers OutsideHolders::writers_of(const std::string& path) const {
    auto writers = Writers::none;
    for (auto [each, end] = descriptors_.equal_range(path); each != end; ++each) {
        auto [pid, number] = each->second;
        if (!is_open_for_writing(HomeTid(pid.value), number)) continue;
        bool is_bystander = std::ranges::count(ancestors_, pid) ||
                            read_proc_file(fmt::format("/proc/{}/io", pid.value)).contains("\nwchar: 0\n");
        writers = std::max(writers, is_bystander ? Writers::bystanders : Writers::others);
    }
    return writers;
}

std::optional<std::string> OutsideHolders::name_within_job(const MapsEntry& mapping) const {
    MountView mounts;
    const bool is_unique = MappedFileId::of(mapping, mounts).path.empty();
    return is_unique && names_.contains(mapping.id()) ? std::optional(names_.at(mapping.id())) : std::nullopt;
}

std::optional<HomePid> OutsideHolders::mapper_of(const MapsEntry& mapping) {
    if (!mappings_) {
        mappings_.emplace();
        for (auto pid : processes_)
            for (const auto& each : maps_of(pid))
                if (each.shared) mappings_->emplace(each.id(), pid);
    }
    auto found = mappings_->find(mapping.id());
    return found != mappings_->end() ? found->second : holder_of(mapping.path, mapping.inode);
}

}  // namespace omx
