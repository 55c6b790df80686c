#include "supervisor/files/cache/watched_files.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <sys/inotify.h>

#include <algorithm>

#include "loader/os/automounts.h"
#include "protocol/metadata/container_paths.h"
#include "supervisor/base/os/file_lease.h"
#include "supervisor/process/open_files/file_writers.h"

namespace omx {

namespace {

// Setting only the access time raises IN_ACCESS, and renaming another hard link changes the ctime.
constexpr uint32_t kFileEvents = IN_MODIFY | IN_ATTRIB | IN_CLOSE_WRITE | IN_ACCESS | IN_MOVE_SELF;

bool is_on_mount(int fd, const MountTraits& mount) {
    struct statx facts{};
    return statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_MNT_ID, &facts) == 0 && facts.stx_mnt_id == mount.id;
}

}  // namespace

uint8_t permissions_for(const std::string& path) {
    uint8_t granted = 0;
    // W_OK also fails while a program runs, which raises no event.
    for (int mode : {R_OK, X_OK})
        if (geteuid() == getuid() && getegid() == getgid() && faccessat(AT_FDCWD, path.c_str(), mode, AT_EACCESS) == 0)
            granted |= mode;
    return granted;
}

// The file is opened before it is watched, and examined afterwards: a later writer's open raises an event.
std::optional<WatchedFiles::File> WatchedFiles::inspect(const std::string& path, const MountTraits& mount,
                                                        const Wish& wish) {
    struct stat facts{};
    const MountedPath way(path, mount.passes_autofs);
    if (lstat(way.c_str(), &facts) < 0 || !S_ISREG(facts.st_mode) || !has_distinct_ctime(facts)) return std::nullopt;
    if (!inotify_.has_room()) return std::nullopt;
    bool is_image = mount.system.stamps == FileSystem::Stamps::immutable,
         is_systems = is_installed(inner_path_of(path), facts);
    // Root's job can write installed files like any others, so it has to look for their writers.
    bool is_trusted = is_image || (is_systems && geteuid() != 0);
    // Each exec opens its program, and only a pin can show that this was not for writing.
    bool is_program_of_root = is_systems && !is_trusted && (facts.st_mode & S_IXUSR);
    bool pins = (wish.pins || is_program_of_root) && mount.may_pin && !pins_.is_full();
    // The kernel grants a lease, and O_NOATIME, only to the owner.
    bool is_own = (wish.allows_users_files || is_systems) && (facts.st_uid == geteuid() || geteuid() == 0);
    File file{.is_readable = is_own && (pins || !is_trusted), .passes_autofs = mount.passes_autofs};
    if ((!is_own && !is_trusted) || FileLease::excludes_opens_of(facts)) return std::nullopt;
    int how = file.is_readable ? O_RDONLY | O_NONBLOCK | O_NOCTTY | O_NOATIME : O_PATH;
    UniqueFd fd(open(way.c_str(), how | O_NOFOLLOW | O_CLOEXEC));
    if (!fd || !is_on_mount(fd.get(), mount)) return std::nullopt;

    bool is_stamped = is_stamped_by_reads(mount, facts);
    uint32_t mask = kFileEvents | (is_stamped || file.is_readable || !is_trusted ? IN_OPEN : 0);
    file.watch = inotify_.add_watch(way.text(), mask | IN_DONT_FOLLOW | IN_MASK_ADD);
    if (file.watch < 0) return std::nullopt;
    paths_[file.watch].push_back(path);
    auto writers = file.is_readable ? other_writers_of(fd.get()) : OtherWriters::unknown;
    is_trusted |= is_systems && mount.is_in_lower_layer(facts);
    struct stat now{};
    if (writers == OtherWriters::some || (writers == OtherWriters::unknown && !is_trusted) ||
        fstat(fd.get(), &now) < 0 || !have_same_state(now, facts))
        return unwatch(file.watch, path), std::nullopt;

    file.told = {.name = split_path(path).second, .kind = NameKind::file, .facts = now};
    file.told.extras = StatxExtras::of(fd.get(), now);
    pins &= file.is_readable || (!is_stamped && faccessat(AT_FDCWD, way.c_str(), R_OK, AT_EACCESS) == 0);
    file.is_readable &= pins;
    if (!pins) return file;
    file.told.pin = pins_.add(std::move(fd));
    bool shows_stores = mount.system.stamps != FileSystem::Stamps::writes || is_systems;
    file.told.traits = {.is_lasting = shows_stores && is_unique_across_mounts(now),
                        .may_execute = mount.may_execute,
                        .is_stamped_by_reads = is_stamped};
    return file;
}

bool WatchedFiles::is_stamped_by_reads(const MountTraits& mount, const struct stat& facts) {
    auto until = mount.keeps_access_time_until(facts);
    if (until) holds_until_ = std::min(holds_until_, until);
    return !until;
}

bool WatchedFiles::satisfies(const std::string& path, const Wish& wish) const {
    auto found = files_.find(path);
    return found != files_.end() && serves(found->second, wish) && !wish.permissions;
}

const ToldName* WatchedFiles::watch(const std::string& path, const MountTraits& mount, const Wish& wish) {
    auto found = files_.find(path);
    if (found == files_.end() || !serves(found->second, wish)) {
        drop(path);
        auto file = inspect(path, mount, wish);
        if (!file) return nullptr;
        file->age = ++last_age_;
        by_age_[file->told.pin != 0][file->age] = path;
        found = files_.emplace(path, std::move(*file)).first;
    }
    if (wish.permissions) found->second.told.permits = permissions_for(MountedPath(path, mount.passes_autofs).text());
    return &found->second.told;
}

bool WatchedFiles::is_unchanged(const std::string& path, const File& file) const {
    const auto& told = file.told;
    struct stat now{};
    int result = told.pin ? fstat(pins_.find(told.pin)->get(), &now)
                          : lstat(MountedPath(path, file.passes_autofs).c_str(), &now);
    return result == 0 && told.facts && have_same_state(now, *told.facts);
}

// An open may be followed by a mapping, which changes the access time without an event.
bool WatchedFiles::survives(const std::string& path, const File& file, uint32_t mask) const {
    const auto& told = file.told;
    if (mask & ~(IN_OPEN | IN_ACCESS)) return false;
    if (mask & IN_OPEN)
        return file.is_readable && !told.traits.is_stamped_by_reads &&
               other_writers_of(pins_.find(told.pin)->get()) != OtherWriters::some;
    return is_unchanged(path, file);
}

std::vector<std::string> WatchedFiles::outdated_by(int watch, uint32_t mask) {
    auto found = paths_.find(watch);
    std::vector<std::string> outdated;
    if (found == paths_.end()) return outdated;
    for (const auto& path : found->second) {
        const auto& file = files_.at(path);
        if (survives(path, file, mask)) continue;
        outdated.push_back(path);
        if (!file.is_readable || !(mask & IN_OPEN) || file.told.traits.is_stamped_by_reads) continue;
        // The writer may want a write lease, which a descriptor for reading would deny it.
        auto pin = pins_.find(file.told.pin);
        UniqueFd place(open(fmt::format("/proc/self/fd/{}", pin->get()).c_str(), O_PATH | O_CLOEXEC));
        if (place) dup3(place.get(), pin->get(), O_CLOEXEC);
    }
    return outdated;
}

void WatchedFiles::unwatch(int watch, const std::string& path) {
    auto& paths = paths_[watch];
    std::erase(paths, path);
    if (!paths.empty()) return;
    inotify_.remove_watch(watch);
    paths_.erase(watch);
}

void WatchedFiles::drop(const std::string& path) {
    if (path == "/") holds_until_ = std::numeric_limits<time_t>::max();
    for (auto at = files_.lower_bound(path); at != files_.end() && at->first.starts_with(path);) {
        const auto& [its_path, file] = *at;
        if (!is_below(its_path, path)) {
            ++at;
            continue;
        }
        unwatch(file.watch, its_path);
        by_age_[file.told.pin != 0].erase(file.age);
        pins_.retire(file.told.pin);
        at = files_.erase(at);
    }
}

std::string WatchedFiles::oldest(bool pinned) const {
    return by_age_[pinned].empty() ? "" : by_age_[pinned].begin()->second;
}

}  // namespace omx
