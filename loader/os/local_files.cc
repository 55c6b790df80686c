#include "loader/os/local_files.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <linux/limits.h>
#include <linux/openat2.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <array>
#include <charconv>

#include "loader/os/automounts.h"
#include "loader/os/process_locks.h"
#include "protocol/base/detached_thread.h"

namespace omx {
namespace {

constexpr int kPathOnly = O_PATH | O_CLOEXEC;

UniqueFd refusal(int error) {
    errno = error;
    return {};
}

bool waits_when_closed(int directory, const char* path, MountView& mounts) {
    struct statx facts{};
    if (!cached_statx(directory, path, facts)) {
        // FUSE refuses the attributes but not the path. /proc refuses both.
        if (errno != EACCES && errno != ESTALE && errno != EIO && errno != ENOTCONN) return false;
        return !*path || UniqueFd(openat(directory, path, O_PATH | O_CLOEXEC)).valid();
    }
    return (S_ISREG(facts.stx_mode) || S_ISDIR(facts.stx_mode)) && mounts.of_file(facts).is_served;
}

std::string_view take_name(std::string_view& path) {
    path.remove_prefix(std::min(path.find_first_not_of('/'), path.size()));
    auto name = path.substr(0, path.find('/'));
    path.remove_prefix(name.size());
    return name;
}

// It fails wherever the kernel would have to ask a file system.
UniqueFd find_in_cache(int directory, std::string_view path, uint64_t resolve = 0) {
    open_how how{.flags = kPathOnly, .resolve = RESOLVE_CACHED | resolve};
    std::string relative(path.substr(std::min(path.find_first_not_of('/'), path.size())));
    return UniqueFd(static_cast<int>(syscall(SYS_openat2, directory, relative.c_str(), &how, sizeof how)));
}

bool is_on_procfs(const struct statx& facts) {
    static const auto proc = [] {
        struct statx root{};
        cached_statx(AT_FDCWD, "/proc", root);
        return std::pair(root.stx_dev_major, root.stx_dev_minor);
    }();
    return std::pair(facts.stx_dev_major, facts.stx_dev_minor) == proc;
}

// Following a link of /proc/PID may need that process's lock. Lookups are frequent, so a thread is spent only where
// waiting could be a deadlock.
UniqueFd find_in_procfs(UniqueFd directory, const std::string& name, std::string_view whole_path) {
    pid_t owner = 0;
    if (take_name(whole_path) == "proc") {
        auto digits = take_name(whole_path);
        std::from_chars(digits.begin(), digits.end(), owner);
    }
    if (!owner || !has_seen_file_servers() || !job_may_have_file_server())
        return UniqueFd(openat(directory.get(), name.c_str(), kPathOnly));
    auto found = find_unless_locked(HomeTid(owner), [at = std::make_shared<UniqueFd>(std::move(directory)), name] {
        UniqueFd file(openat(at->get(), name.c_str(), kPathOnly));
        return std::pair(std::move(file), errno);
    });
    return found && found->first ? std::move(found->first) : refusal(found ? found->second : kServed);
}

}  // namespace

UniqueFd get_descriptor(int pidfd, HomeTid thread, int number) {
    MountView mounts(thread);
    if (waits_when_closed(AT_FDCWD, fmt::format("/proc/{}/fd/{}", thread.value, number).c_str(), mounts))
        return refusal(kServed);
    UniqueFd copy(static_cast<int>(syscall(SYS_pidfd_getfd, pidfd, number, 0)));
    if (!copy || !waits_when_closed(copy.get(), "", mounts)) return copy;
    // Another thread has given the number to such a file meanwhile.
    start_detached_thread([fd = copy.release()] { close(fd); });
    return refusal(kServed);
}

UniqueFd get_descriptor(HomeTid thread, int number) {
    constexpr unsigned kOfThread = O_EXCL;  // PIDFD_THREAD, Linux 6.9
    UniqueFd pidfd(static_cast<int>(syscall(SYS_pidfd_open, thread.value, kOfThread)));
    if (!pidfd) pidfd.reset(static_cast<int>(syscall(SYS_pidfd_open, thread.value, 0)));
    return pidfd ? get_descriptor(pidfd.get(), thread, number) : UniqueFd();
}

// The link's permissions show the access mode.
bool is_open_for_writing(HomeTid thread, int number) {
    struct stat link{};
    return lstat(fmt::format("/proc/{}/fd/{}", thread.value, number).c_str(), &link) == 0 && (link.st_mode & S_IWUSR);
}

std::string link_of_descriptor(int fd) {
    std::string path(PATH_MAX, '\0');
    auto n = readlink(fmt::format("/proc/thread-self/fd/{}", fd).c_str(), path.data(), path.size());
    path.resize(n > 0 ? static_cast<size_t>(n) : 0);
    return path;
}

UniqueFd path_of_descriptor(HomeTid thread, int number) {
    return UniqueFd(open(fmt::format("/proc/{}/fd/{}", thread.value, number).c_str(), kPathOnly));
}

// One name at a time, because a lookup asks the server of the directory in which it is made.
UniqueFd find_local_file(const std::string& path, MountView& mounts) {
    constexpr int kMostLinks = 40;
    // Our own root may be served, and yet /proc is in reach.
    const std::string start = path.starts_with("/proc/") ? "/proc" : "/";
    UniqueFd at(open(start.c_str(), kPathOnly));
    std::string text = path.substr(std::min(start.size(), path.size()));
    std::string_view rest = text;
    struct statx facts{};
    bool has_tried_cache = false;
    UniqueFd other_root;  // Absolute links lead to it once the path has passed /proc/PID/root.
    const auto& automounts = own_automounts();
    for (int links = 0; at;) {
        if (!cached_statx(at.get(), "", facts)) return refusal(kServed);
        bool jumps = is_on_procfs(facts);
        if (!jumps && !std::exchange(has_tried_cache, true)) {
            if (auto found = find_in_cache(at.get(), rest, other_root ? RESOLVE_IN_ROOT : 0))
                at = std::move(found), rest = {};
            continue;
        }
        if (!jumps && mounts.of_file(facts).is_served) return refusal(kServed);
        std::string name(take_name(rest));
        if (name.empty()) return at;
        if (!jumps && automounts.manages(at.get(), name)) {
            at = find_in_cache(at.get(), name);
            if (!at) return refusal(kServed);
            continue;
        }
        auto next = jumps ? find_in_procfs(std::exchange(at, {}), name, path)
                          : UniqueFd(openat(at.get(), name.c_str(), kPathOnly | O_NOFOLLOW));
        if (next && jumps && name == "root") other_root.reset(fcntl(next.get(), F_DUPFD_CLOEXEC, 0));
        if (!next || jumps || !cached_statx(next.get(), "", facts) || !S_ISLNK(facts.stx_mode)) {
            at = std::move(next);
            continue;
        }
        std::array<char, PATH_MAX> target{};
        auto bytes = readlinkat(next.get(), "", target.data(), target.size());
        if (bytes <= 0 || ++links > kMostLinks) return refusal(ELOOP);
        rest = text = std::string(target.data(), static_cast<size_t>(bytes)).append(rest);
        if (target[0] == '/') at.reset(other_root ? fcntl(other_root.get(), F_DUPFD_CLOEXEC, 0) : open("/", kPathOnly));
    }
    return at;
}

UniqueFd open_local_file(const std::string& path, int flags, MountView& mounts) {
    auto found = find_local_file(path, mounts);
    struct stat facts{};
    if (!found) return found;
    if (!cached_stat(found.get(), facts) || !S_ISREG(facts.st_mode)) return refusal(EINVAL);
    return UniqueFd(open(fmt::format("/proc/self/fd/{}", found.get()).c_str(), flags | O_NONBLOCK | O_CLOEXEC));
}

bool stat_local_file(const std::string& path, struct stat& facts, MountView& mounts) {
    auto found = find_local_file(path, mounts);
    return found && fstat(found.get(), &facts) == 0;
}

// Before Linux 6.10 even O_PATH raises an event, so only the directory is opened where no link is in the way.
bool stat_without_event(const std::string& path, struct stat& facts, MountView& mounts, LastLink last) {
    auto name = path.rfind('/') + 1;
    auto directory = find_local_file(path.substr(0, name), mounts);
    if (directory && own_automounts().manages(directory.get(), &path[name]))
        return stat_local_file(path, facts, mounts);
    struct statx found{};
    constexpr int kFlags = AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC;
    if (!directory || statx(directory.get(), &path[name], kFlags, STATX_TYPE | STATX_MNT_ID, &found) < 0) return false;
    const bool leads_on = S_ISLNK(found.stx_mode) && last == LastLink::follow;
    if (leads_on || mounts.of_file(found).is_served) return stat_local_file(path, facts, mounts);
    return fstatat(directory.get(), &path[name], &facts, kFlags) == 0;
}

bool stat_from_cache(const std::string& path, struct stat& facts) {
    constexpr std::string_view kRoot = "/root/";
    const auto inner = path.starts_with("/proc/") ? path.find(kRoot) : std::string::npos;
    MountView mounts;
    auto root = inner == std::string::npos ? UniqueFd(open("/", kPathOnly))
                                           : find_local_file(path.substr(0, inner + kRoot.size()), mounts);
    auto found = find_in_cache(root.get(), inner == std::string::npos ? path : path.substr(inner + kRoot.size()));
    return found && cached_stat(found.get(), facts);
}

bool is_local_path(const std::string& path) {
    MountView mounts;
    return find_local_file(path, mounts) || errno != kServed;
}

}  // namespace omx
