#include "supervisor/fs/mount_table.h"

#include <unistd.h>

#include <algorithm>
#include <array>
#include <fstream>
#include <sstream>
#include <vector>

namespace omx {

using namespace std::chrono_literals;

namespace {

// Every change of these passes this kernel's own hooks.
bool is_local_type(std::string_view type) {
    constexpr std::array<std::string_view, 9> kTypes{"ext4", "ext3",  "ext2",    "xfs",     "btrfs",
                                                     "f2fs", "tmpfs", "overlay", "squashfs"};
    return std::ranges::count(kTypes, type) > 0;
}

// Zero if the client asks the server for some lookups every time (nfs(5)).
std::chrono::seconds nfs_directory_time(const std::string& options) {
    constexpr std::string_view kOption = ",acdirmin=";
    if (options.contains(",noac,") || options.contains(",lookupcache=none,") || options.contains(",lookupcache=pos"))
        return 0s;
    auto at = options.find(kOption);
    return at == std::string::npos ? 30s : std::chrono::seconds(strtoul(&options[at + kOption.size()], nullptr, 10));
}

}  // namespace

// With relatime the kernel notes a read once a day, or if the file has changed since the last one (mount(8)).
time_t MountTraits::keeps_access_time_until(const struct stat& facts) const {
    constexpr time_t kMinute = 60, kDay = kMinute * 60 * 24;
    if (access_times != AccessTimes::relative)
        return access_times == AccessTimes::never ? std::numeric_limits<time_t>::max() : 0;
    auto is_later = [&](const timespec& change) {
        return std::pair(facts.st_atim.tv_sec, facts.st_atim.tv_nsec) > std::pair(change.tv_sec, change.tv_nsec);
    };
    time_t now = time(nullptr), until = std::min(facts.st_atim.tv_sec, now) + kDay - kMinute;
    return is_later(facts.st_mtim) && is_later(facts.st_ctim) && until > now + kMinute ? until : 0;
}

MountTable::MountTable(std::istream& lines, const std::vector<std::string>& kept_paths) {
    for (std::string line; std::getline(lines, line);) {
        MountTraits mount;
        std::string unused, place, options, type, system_options;
        std::istringstream fields(line);
        fields >> mount.id >> unused >> unused >> unused >> place >> options;
        while (fields >> unused && unused != "-") {
        }
        fields >> type >> unused >> system_options;
        auto has = [all = "," + options + ","](std::string_view option) {
            return all.contains("," + std::string(option) + ",");
        };
        if (type == "nfs" || type == "nfs4") mount.names_hold_for = nfs_directory_time("," + system_options + ",");
        if (!fields || has("nosymfollow") || (mount.is_local() && !is_local_type(type))) continue;
        using enum MountTraits::AccessTimes;
        mount.access_times = has("noatime") || has("ro") || !mount.is_local() ? never
                             : has("relatime")                                ? relative
                                                                              : always;
        mount.may_execute = !has("noexec");
        mount.stamps_stores = type != "tmpfs";
        auto is_held = [&](const std::string& path) { return is_below(path, place); };
        // A pinned file on NFS could not be removed: it would stay behind as .nfsXXXX.
        mount.may_pin = mount.is_local() && !is_below(place, "/media") && !is_below(place, "/run/media") &&
                        (kept_paths.empty() || std::ranges::any_of(kept_paths, is_held));
        mounts_[mount.id] = mount;
    }
}

// Root's job may unmount anything, but hardly what it has been started from.
MountTable MountTable::of_this_process() {
    std::ifstream lines("/proc/self/mountinfo");
    const char* start = getenv("PWD");
    return {lines, geteuid() == 0 ? std::vector<std::string>{"/usr", start ? start : "/"} : std::vector<std::string>()};
}

std::optional<MountTraits> MountTable::find(uint64_t id) const {
    auto found = mounts_.find(id);
    return found == mounts_.end() ? std::nullopt : std::optional(found->second);
}

}  // namespace omx
