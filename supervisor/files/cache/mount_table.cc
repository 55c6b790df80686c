#include "supervisor/files/cache/mount_table.h"
#include "loader/os/automounts.h"
#include "loader/os/cpu_usage.h"
#include "loader/os/local_files.h"
#include "loader/os/mountinfo.h"
#include "supervisor/files/containers/container_view.h"

#include <fcntl.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include <algorithm>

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

// The kernel's own types, such as proc, are neither local nor on a block device.
bool is_local_storage(const MountKind& kind) {
    return !kind.is_served && (kind.system.place == FileSystem::Place::local || major(kind.device) != 0);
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

void MountTable::add(const ContainerView& view) {
    read(view.mountinfo(), std::vector<std::string>(view.identity().may_unmount, "/usr"), "/", &view);
}

void MountTable::read(const std::string& lines, const std::vector<std::string>& kept_paths,
                      std::string_view start_directory, const ContainerView* view) {
    const MountKinds kinds(lines, true);
    const Automounts automounts(lines);
    for (const auto& entry : parse_mountinfo(lines)) {
        MountTraits mount{.id = entry.id, .system = file_system_named(entry.type)};
        const auto& place = entry.place;
        bool is_autofs = automounts.is_autofs(mount.id);
        if (!is_autofs && !is_local_storage(kinds.by_id(mount.id).value_or(MountKind()))) continue;
        if (view && !view->is_local(mount.id)) continue;
        if (is_autofs)
            mount.names = MountTraits::Names::automounts;
        else if (!mount.system.notifies || entry.has("nosymfollow"))
            mount.names = MountTraits::Names::ways_to_mounts;
        else
            cached_places_.insert(view ? view->prefix() + place : place);
        mount.passes_autofs = is_autofs || automounts.may_expire(mount.id);
        mount.may_poll = !automounts.may_expire(mount.id) || is_below(start_directory, place);
        using enum MountTraits::AccessTimes;
        mount.access_times = entry.has("noatime") || entry.has("ro") ? never
                             : entry.has("relatime")                 ? relative
                                                                     : always;
        mount.may_execute = !entry.has("noexec");
        if (entry.type == "overlay" && !view && entry.root == "/") mount.upper_layer_born = birth_time(place, mount.id);
        auto is_held = [&](const std::string& path) { return is_below(path, place); };
        mount.may_pin = mount.may_poll && !is_below(place, "/media") && !is_below(place, "/run/media") &&
                        (kept_paths.empty() || std::ranges::any_of(kept_paths, is_held));
        mounts_.emplace(mount.id, mount);
    }
}

// Root's job may unmount anything, but hardly what it has been started from.
MountTable MountTable::of_this_process() {
    const char* start = getenv("PWD");
    if (!start) start = "/";
    return {read_proc_file("/proc/self/mountinfo"),
            geteuid() == 0 ? std::vector<std::string>{"/usr", start} : std::vector<std::string>(), start};
}

std::optional<MountTraits> MountTable::find(uint64_t id) const {
    auto found = mounts_.find(id);
    return found == mounts_.end() ? std::nullopt : std::optional(found->second);
}

bool MountTable::leads_to_cached_mount(const std::string& path) const {
    auto below = cached_places_.lower_bound(path + "/");
    return cached_places_.contains(path) || (below != cached_places_.end() && is_below(*below, path));
}

}  // namespace omx
