#include "supervisor/checkpoints/undo/own_names.h"

#include <fcntl.h>
#include <fmt/core.h>

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <set>

#include "loader/dump/held_files.h"
#include "loader/os/automounts.h"
#include "loader/os/local_files.h"
#include "supervisor/base/os/spare_descriptors.h"

namespace omx {
namespace {

std::unexpected<Error> used_by_others(const NamePlace& place) {
    return fail(fmt::format("another process has changed {}", place.path()));
}

}  // namespace

std::optional<NamePlace> NamePlace::of(std::string path, MountView& mounts) {
    while (path.ends_with('/')) path.pop_back();
    const auto start = path.rfind('/') + 1;
    NamePlace place{.name = path.substr(start)};
    auto directory = find_local_file(path.substr(0, start), mounts);
    if (!directory) return std::nullopt;
    const auto id = cached_id_of(directory.get());
    const bool is_plain = !place.name.empty() && place.name != "." && place.name != "..";
    if (!id || !is_plain || own_automounts().manages(directory.get(), place.name)) {
        errno = EINVAL;
        return std::nullopt;
    }
    place.directory = std::make_shared<UniqueFd>(std::move(directory));
    place.directory_id = *id;
    return place;
}

// A file server may be mounted there.
std::optional<struct stat> NamePlace::look() const {
    constexpr int kFlags = AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC;
    struct stat facts{};
    return fstatat(directory->get(), name.c_str(), &facts, kFlags) == 0 ? std::optional(facts) : std::nullopt;
}

std::string NamePlace::path() const { return std::filesystem::path(link_of_descriptor(directory->get())) / name; }

bool OwnNames::has_room_at(const NamePlace& place) const {
    const int directory = place.directory->get();
    return names_.size() < kMostNames && can_spare_descriptor(WantedFor::copy) &&
           file_system_of(directory).has_one_page_cache && faccessat(directory, ".", W_OK | X_OK, AT_EACCESS) == 0;
}

bool OwnNames::add(NamePlace place, FileId id) {
    const auto facts = place.look();
    if (!facts) return false;
    if (const auto neighbour = names_.lower_bound({place.directory_id, ""});
        neighbour != names_.end() && neighbour->first.first == place.directory_id)
        place.directory = neighbour->second.place.directory;
    Entry entry{.place = std::move(place), .facts = *facts};
    if (entry.id() != id) return false;
    if (!S_ISREG(facts->st_mode)) {
        entry.path.reset(
            openat(entry.place.directory->get(), entry.place.name.c_str(), O_PATH | O_NOFOLLOW | O_CLOEXEC));
        if (cached_id_of(entry.path.get()) != id) return false;
    }
    Key key{entry.place.directory_id, entry.place.name};
    names_.insert_or_assign(std::move(key), std::move(entry));
    return true;
}

void OwnNames::forget(const NamePlace& place) { names_.erase({place.directory_id, place.name}); }

std::vector<std::string> OwnNames::forget_file(FileId id) {
    std::vector<std::string> paths;
    for (const auto& [key, entry] : names_)
        if (entry.id() == id) paths.push_back(entry.place.path());
    std::erase_if(names_, [&](const auto& each) { return each.second.id() == id; });
    return paths;
}

std::optional<FileId> OwnNames::find(const NamePlace& place) const {
    const auto found = names_.find({place.directory_id, place.name});
    if (found == names_.end() || found->second.is_before_cut || !is_unchanged(found->second)) return std::nullopt;
    return found->second.id();
}

bool OwnNames::has(FileId id) const {
    return std::ranges::any_of(names_,
                               [&](const auto& each) { return each.second.id() == id && !each.second.is_before_cut; });
}

bool OwnNames::note_attributes(FileId id) {
    for (auto& [key, entry] : names_) {
        if (entry.id() != id) continue;
        const auto facts = entry.place.look();
        if (!facts || FileId{facts->st_dev, facts->st_ino} != id || facts->st_uid != entry.facts.st_uid) return false;
        if (S_ISDIR(facts->st_mode) && (facts->st_mode & S_IRWXU) != S_IRWXU) return false;
        entry.facts = *facts;
    }
    return true;
}

void OwnNames::cut() {
    for (auto& [key, entry] : names_) entry.is_before_cut = true;
}

void OwnNames::forget_before_cut() {
    std::erase_if(names_, [](const auto& each) { return each.second.is_before_cut; });
}

void OwnNames::remove_cut() {
    for (auto& [key, entry] : names_) entry.is_before_cut = false;
}

std::vector<FileId> OwnNames::files() const {
    std::vector<FileId> ids;
    ids.reserve(names_.size());
    for (const auto& [key, entry] : names_) ids.push_back(entry.id());
    return ids;
}

bool OwnNames::is_unchanged(const Entry& entry) const {
    const auto now = entry.place.look();
    const auto identity = [](const struct stat& facts) {
        return std::tuple(facts.st_dev, facts.st_ino, facts.st_mode, facts.st_uid, facts.st_gid);
    };
    if (!now || identity(*now) != identity(entry.facts)) return false;
    if (S_ISDIR(now->st_mode) || now->st_nlink == 1) return true;
    const auto own_links = std::ranges::count(names_, entry.id(), [](const auto& each) { return each.second.id(); });
    return std::cmp_equal(now->st_nlink, own_links);
}

bool OwnNames::has_only_own_names(const Entry& directory) const {
    std::error_code error;
    std::filesystem::directory_iterator each(fmt::format("/proc/self/fd/{}", directory.path.get()), error);
    for (; !error && each != std::default_sentinel; each.increment(error))
        if (!names_.contains({directory.id(), each->path().filename()})) return false;
    return !error;
}

Status OwnNames::check() const {
    for (const auto& [key, entry] : names_)
        if (!is_unchanged(entry) || (S_ISDIR(entry.facts.st_mode) && !has_only_own_names(entry)))
            return used_by_others(entry.place);
    return {};
}

Status OwnNames::check_visitors(HomePid owner) const {
    std::set<FileId> directories;
    std::set<std::string> paths;
    for (const auto& [key, entry] : names_) {
        if (!S_ISDIR(entry.facts.st_mode)) continue;
        directories.insert(entry.id());
        paths.insert(link_of_descriptor(entry.path.get()));
    }
    const auto is_visitor = [&](HomePid pid) {
        struct stat facts{};
        if (pid == owner || pid.value == getpid()) return false;
        const auto is_directory = [&](const auto& descriptor) { return paths.contains(descriptor.first); };
        return (cached_stat(fmt::format("/proc/{}/cwd", pid.value), facts) &&
                directories.contains({facts.st_dev, facts.st_ino})) ||
               std::ranges::any_of(descriptors_unless_locked(HomeTid(pid.value)), is_directory);
    };
    if (directories.empty() || search_holders(is_visitor) == HolderSearch::none) return {};
    return fail(fmt::format("another process uses {}, or another directory that it has made", *paths.begin()));
}

// No call removes a name only if it leads to a certain file. So the name is first moved out of everybody's reach, and
// goes back if another file has just taken it.
Status OwnNames::remove(const Entry& entry) {
    const auto& place = entry.place;
    const int directory = place.directory->get();
    if (S_ISDIR(entry.facts.st_mode)) {
        for (const auto& [key, inner] : names_)
            if (key.first == entry.id()) OMX_TRY(remove(inner));
    }
    const NamePlace aside{place.directory, place.directory_id,
                          fmt::format(".omxsup-{}-{}", getpid(), entry.id().inode)};
    if (renameat2(directory, place.name.c_str(), directory, aside.name.c_str(), RENAME_NOREPLACE) < 0)
        return fail_errno(place.path());
    const auto moved = aside.look();
    const bool is_ours = moved && FileId{moved->st_dev, moved->st_ino} == entry.id();
    if (is_ours && unlinkat(directory, aside.name.c_str(), S_ISDIR(moved->st_mode) ? AT_REMOVEDIR : 0) == 0) return {};
    if (renameat2(directory, aside.name.c_str(), directory, place.name.c_str(), RENAME_NOREPLACE) == 0)
        return used_by_others(place);
    return fail(fmt::format("another process has changed {}, whose former file is now {}", place.path(), aside.path()));
}

Status OwnNames::remove_all() {
    const auto all = files();
    for (const auto& [key, entry] : names_)
        if (!std::ranges::contains(all, key.first)) OMX_TRY(remove(entry));
    names_.clear();
    return {};
}

}  // namespace omx
