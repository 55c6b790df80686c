#include "supervisor/files/cache/polled_names.h"

#include <fcntl.h>
#include <sys/sysmacros.h>

#include <algorithm>

#include "supervisor/files/cache/mount_table.h"

namespace omx {

bool facts_of_name(const MountedPath& path, struct statx& facts) {
    constexpr int kFlags = AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC;
    return statx(AT_FDCWD, path.c_str(), kFlags, STATX_BASIC_STATS | STATX_MNT_ID, &facts) == 0;
}

int64_t ctime_ns_of(const struct statx& facts) {
    return facts.stx_ctime.tv_sec * std::nano::den + facts.stx_ctime.tv_nsec;
}

PolledNames::Identity PolledNames::identity_of(const struct statx& facts) {
    return {facts.stx_mnt_id, makedev(facts.stx_dev_major, facts.stx_dev_minor), facts.stx_ino,
            static_cast<mode_t>(facts.stx_mode & S_IFMT)};
}

// What the node has been told rests on the first attributes, so later ones never replace them.
bool PolledNames::add(const std::string& path, const struct statx& facts, bool passes_autofs) {
    constexpr size_t kMostPolledNames = 16;  // Each costs a system call for every frame.
    if (names_.size() >= kMostPolledNames && !has(path)) return false;
    auto identity = identity_of(facts);
    return names_.try_emplace(path, Name{identity, passes_autofs, std::nullopt}).first->second.identity == identity;
}

bool PolledNames::add_with_ctime(const std::string& path, const struct statx& facts, bool passes_autofs) {
    struct stat times{};
    times.st_ctim = {facts.stx_ctime.tv_sec, facts.stx_ctime.tv_nsec};
    if (!has_distinct_ctime(times) || !add(path, facts, passes_autofs)) return false;
    if (auto& ctime_ns = names_.at(path).ctime_ns; !ctime_ns) ctime_ns = ctime_ns_of(facts);
    return true;
}

// A directory sorts before its names. Once it has changed they are not looked up, since they may lead to a file server.
std::vector<std::string> PolledNames::outdated() const {
    std::vector<std::string> paths;
    for (const auto& [path, name] : names_) {
        if (std::ranges::any_of(paths, std::bind_front(is_below, std::string_view(path)))) continue;
        struct statx now{};
        if (!facts_of_name(MountedPath(path, name.passes_autofs), now) || identity_of(now) != name.identity ||
            (name.ctime_ns && name.ctime_ns != ctime_ns_of(now)))
            paths.push_back(path);
    }
    return paths;
}

void PolledNames::drop(const std::string& path) {
    std::erase_if(names_, [&](const auto& name) { return is_below(name.first, path); });
}

}  // namespace omx
