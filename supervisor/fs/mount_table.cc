#include "supervisor/fs/mount_table.h"
#include "loader/os/local_files.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <fstream>
#include <sstream>
#include <vector>

namespace omx {

using namespace std::chrono_literals;

namespace {

// Zero if it is not known.
std::chrono::nanoseconds birth_time(const std::string& path, uint64_t mount) {
    struct statx facts{};
    MountView mounts;
    if (statx(find_local_file(path, mounts).get(), "", AT_EMPTY_PATH, STATX_BTIME | STATX_MNT_ID, &facts) < 0 ||
        facts.stx_mnt_id != mount || !(facts.stx_mask & STATX_BTIME))
        return 0ns;
    return std::chrono::seconds(facts.stx_btime.tv_sec) + std::chrono::nanoseconds(facts.stx_btime.tv_nsec);
}

}  // namespace

bool MountTraits::is_in_lower_layer(const struct stat& facts) const {
    return std::chrono::seconds(facts.st_ctim.tv_sec) + std::chrono::nanoseconds(facts.st_ctim.tv_nsec) <
           upper_layer_born;
}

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
    std::stringstream text;
    text << lines.rdbuf();
    const MountKinds kinds(text.str(), true);
    for (std::string line; std::getline(text, line);) {
        MountTraits mount;
        std::string unused, root, place, options, type;
        std::istringstream fields(line);
        fields >> mount.id >> unused >> unused >> root >> place >> options;
        while (fields >> unused && unused != "-") {
        }
        fields >> type;
        auto has = [all = "," + options + ","](std::string_view option) {
            return all.contains("," + std::string(option) + ",");
        };
        mount.system = file_system_named(type);
        if (!fields || has("nosymfollow") || kinds.by_id(mount.id).value_or(MountKind()).is_served ||
            !mount.system.notifies)
            continue;
        using enum MountTraits::AccessTimes;
        mount.access_times = has("noatime") || has("ro") ? never : has("relatime") ? relative : always;
        mount.may_execute = !has("noexec");
        if (type == "overlay" && root == "/") mount.upper_layer_born = birth_time(place, mount.id);
        auto is_held = [&](const std::string& path) { return is_below(path, place); };
        mount.may_pin = !is_below(place, "/media") && !is_below(place, "/run/media") &&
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
