#include "supervisor/checkpoints/effects/name_lookups.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <linux/openat2.h>

#include <algorithm>

#include "loader/os/rooted_paths.h"
#include "protocol/base/dirents.h"
#include "protocol/base/file_systems.h"
#include "protocol/base/time_units.h"
#include "supervisor/checkpoints/effects/next_in_turn.h"
#include "supervisor/files/cache/snapshots.h"
#include "supervisor/saving/file/file_digests.h"

namespace omx {
namespace {

FileId id_in(const struct stat& facts) { return {facts.st_dev, facts.st_ino}; }

// The path of a process with a root of its own begins with that root's link in /proc.
std::pair<std::string, std::string> split_at_root(const std::string& path) {
    constexpr std::string_view kRoot = "/root/";
    const auto at = path.starts_with("/proc/") ? path.find(kRoot) : std::string::npos;
    if (at == std::string::npos) return {"/", path};
    return {path.substr(0, at + kRoot.size()), path.substr(at + kRoot.size() - 1)};
}

int flags_to_find(LastLink last) { return O_PATH | O_CLOEXEC | (last == LastLink::keep ? O_NOFOLLOW : 0); }

// It may wait for a file server.
UniqueFd find_anywhere(const std::string& path, LastLink last) {
    const auto [root, inner] = split_at_root(path);
    if (root == "/") return UniqueFd(open(path.c_str(), flags_to_find(last)));
    return open_in_root(UniqueFd(open(root.c_str(), O_PATH | O_CLOEXEC)).get(), inner, flags_to_find(last));
}

std::string link_target_of(int file, const char* path = "") {
    std::string target(PATH_MAX, '\0');
    target.resize(static_cast<size_t>(std::max<ssize_t>(readlinkat(file, path, target.data(), target.size()), 0)));
    return target;
}

std::unexpected<Error> changed_name(std::string_view path) {
    return fail(fmt::format("{} has changed since it was looked up", path));
}

std::unexpected<Error> changed_listing(std::string_view path) {
    return fail(fmt::format("the directory {} has changed since it was listed", path));
}

}  // namespace

NameLookups::Found NameLookups::found_in(const struct stat& facts) const {
    if (created_.contains(id_in(facts))) return {};
    Found found{.exists = true, .id = id_in(facts), .mode = facts.st_mode};
    if (!S_ISREG(facts.st_mode) && !S_ISLNK(facts.st_mode)) return found;
    found.bytes = facts.st_size;
    found.mtime_ns = in_ns(facts.st_mtim);
    return found;
}

// A link that is made anew can get the inode, the size and the time of the old one, so its target counts too.
std::optional<NameLookups::Found> NameLookups::look(const Name& name, MountView& mounts) const {
    struct stat facts{};
    if (const auto [root, inner] = split_at_root(name.path); root != "/") {
        const auto directory = find_local_file(root, mounts);
        const auto file =
            directory ? open_in_root(directory.get(), inner, flags_to_find(name.last), RESOLVE_CACHED) : UniqueFd();
        if (!file && errno == ENOENT) return Found();
        if (file && mounts.of_descriptor(file.get()).is_served) return std::nullopt;
        if (file && cached_stat(file.get(), facts)) {
            auto found = found_in(facts);
            if (S_ISLNK(found.mode)) found.link_target = link_target_of(file.get());
            return found;
        }
    }
    if (!stat_without_event(name.path, facts, mounts, name.last))
        return errno == kServed ? std::nullopt : std::optional(Found());
    auto found = found_in(facts);
    if (S_ISLNK(found.mode)) found.link_target = link_target_of(AT_FDCWD, name.path.c_str());
    return found;
}

bool NameLookups::is_own_link(HomePid reader, const Name& name) const {
    struct stat facts{};
    MountView mounts{HomeTid(reader.value)};
    return stat_without_event(name.path, facts, mounts, LastLink::keep) && created_.contains(id_in(facts));
}

bool NameLookups::is_same(const Found& then, const Found& now) const {
    if (then.id == FileId()) return then.exists == now.exists;
    if (created_.contains(then.id)) return true;
    return written_.contains(then.id) ? then.id == now.id : then == now;
}

// Nobody can have heard of the guest's lookup yet, so what is there now is as good as what it has found. Of a served
// name only the result of the call is known, to which a later call may add.
void NameLookups::add(HomePid reader, const Lookup& lookup) {
    const auto known = names_.find(lookup.name);
    const Found* former = known == names_.end() ? nullptr : &known->second.found;
    const bool tells_more = former && former->exists && former->id == FileId() &&
                            (lookup.facts || (lookup.link_target && !former->link_target));
    Record record{.is_for_a_change = lookup.is_for_a_change || (former && known->second.is_for_a_change)};
    if (former) known->second.is_for_a_change = record.is_for_a_change;
    if (former && !tells_more && (record.is_for_a_change || lookup.exists == former->exists)) return;
    if (lookup.facts) {
        record.found = found_in(*lookup.facts);
        if (S_ISLNK(record.found.mode)) {
            MountView mounts{HomeTid(reader.value)};
            record.found.link_target = look(lookup.name, mounts).value_or(Found()).link_target;
        }
    } else if (lookup.exists != false) {
        MountView mounts{HomeTid(reader.value)};
        const auto found = look(lookup.name, mounts);
        if (!found && !lookup.exists.has_value() && !lookup.link_target) return;
        record.found = found.value_or(Found{.exists = true, .link_target = lookup.link_target});
        record.is_served = !found;
    }
    if (tells_more && former->link_target) record.found.link_target = former->link_target;
    if (former && !tells_more && former->exists == record.found.exists) return;
    record.is_outdated = former && known->second.is_outdated;
    if (!former) {
        awaited_ = lookup.name;
    } else if (!tells_more && !is_own_link(reader, lookup.name)) {
        // If the guest has only waited for the name to appear or vanish, a second run merely waits less.
        record.is_outdated |= std::exchange(awaited_, {}) != lookup.name;
    }
    names_[lookup.name] = record;
    unseen_changes_.erase(lookup.name);
}

void NameLookups::update(HomePid reader, const Lookup& lookup) {
    if (names_.contains(lookup.name)) add(reader, lookup);
}

void NameLookups::forget_created(FileId id) {
    created_.erase(id);
    written_.erase(id);
}

void NameLookups::forget_name(const std::string& path) {
    for (const auto last : {LastLink::follow, LastLink::keep}) {
        names_.erase({path, last});
        unseen_changes_.erase({path, last});
    }
}

void NameLookups::bypass_link(const std::string& link, const std::string& target) {
    std::vector<std::pair<Name, Name>> moves;
    for (auto each = names_.lower_bound({link}); each != names_.end() && each->first.path.starts_with(link); ++each) {
        const auto& [name, record] = *each;
        const auto rest = name.path.substr(link.size());
        const bool leads_through = rest.empty() ? name.last == LastLink::follow : rest.starts_with('/');
        if (leads_through && record.found.exists) moves.emplace_back(name, Name{target + rest, name.last});
    }
    for (const auto& [from, to] : moves) {
        const auto& record = names_.at(from);
        auto& direct = names_.try_emplace(to, record).first->second;
        direct.is_for_a_change |= record.is_for_a_change;
        if (direct.found == record.found && !record.is_outdated) names_.erase(from);
    }
}

// The order of the entries does not count, because the guest's own names may change it.
std::optional<uint64_t> NameLookups::digest_of(int directory) const {
    constexpr size_t kMostBytes = 1 << 20;
    constexpr bool kKeepsAccessTime = true;
    const auto entries = read_entries(directory, kMostBytes, kKeepsAccessTime);
    const auto id = cached_id_of(directory);
    if (entries.empty() || !id) return std::nullopt;
    uint64_t digest = 0;
    for (size_t at = 0; entry_at(entries, at).bytes; at += entry_at(entries, at).bytes) {
        const auto inode = Reader(View(entries).subspan(at)).get<uint64_t>();
        const auto entry = entry_at(entries, at);
        if (!created_.contains({id->device, inode})) digest += checksum_of(as_view(entry.name)).front() ^ entry.type;
    }
    return digest;
}

void NameLookups::add_listing(const std::string& link, std::string path) {
    struct stat facts{};
    struct statx found{};
    if (!cached_stat(link, facts) || !S_ISDIR(facts.st_mode) || !cached_statx(AT_FDCWD, link.c_str(), found)) return;
    if (facts.st_nlink == 0 || created_.contains(id_in(facts)) || listings_.contains(id_in(facts))) return;
    Listing listing{.path = std::move(path), .ctime_ns = in_ns(facts.st_ctim), .is_fresh = !has_distinct_ctime(facts)};
    MountView mounts;
    const auto directory = find_local_file(listing.path, mounts);
    listing.is_served = !directory && errno == kServed;
    if (listing.is_fresh && directory) listing.digest = digest_of(directory.get());
    listings_.emplace(id_in(facts), std::move(listing));
}

void NameLookups::before_change_in(int directory) {
    const auto known = listings_.find(cached_id_of(directory).value_or(FileId()));
    if (known == listings_.end() || known->second.digest || known->second.is_fresh) return;
    auto& listing = known->second;
    const auto digest = digest_of(directory);
    struct stat facts{};
    if (cached_stat(directory, facts) && in_ns(facts.st_ctim) == listing.ctime_ns) listing.digest = digest;
}

void NameLookups::append(NameLookups later) {
    unseen_changes_.merge(later.unseen_changes_);
    const auto count = names_.size();
    names_.merge(later.names_);
    if (names_.size() > count) awaited_ = std::move(later.awaited_);
    listings_.merge(later.listings_);
}

bool NameLookups::has_found(FileId id) const {
    return listings_.contains(id) ||
           std::ranges::any_of(names_, [&](const auto& each) { return each.second.found.id == id; });
}

bool NameLookups::is_as_found(const struct stat& facts) const {
    const auto now = found_in(facts);
    return std::ranges::all_of(names_, [&](const auto& each) {
        return each.second.found.id != id_in(facts) || is_same(each.second.found, now);
    });
}

bool NameLookups::is_unchanged(FileId id, Listing& listing, MountView& mounts) const {
    const auto directory = find_local_file(listing.path, mounts);
    struct stat facts{};
    if (!directory || !cached_stat(directory.get(), facts) || id_in(facts) != id) return false;
    if (in_ns(facts.st_ctim) == listing.ctime_ns && !listing.is_fresh) return true;
    listing.ctime_ns = in_ns(facts.st_ctim);
    listing.is_fresh = !has_distinct_ctime(facts);
    if (listing.digest && listing.digest == digest_of(directory.get())) return true;
    listing.is_fresh = true;  // So the next check fails too.
    return false;
}

Status NameLookups::check_some(HomePid reader, size_t most) {
    MountView mounts{HomeTid(reader.value)};
    for (size_t left = std::min(most, names_.size()); left > 0; left--) {
        auto& [name, record] = next_in_turn(names_, checked_to_);
        if (record.is_outdated) return changed_name(name.path);
        const auto now = record.is_served ? std::nullopt : look(name, mounts);
        record.is_served = !now;
        unseen_changes_.erase(name);
        if (!now || is_same(record.found, *now)) continue;
        if (record.is_for_a_change || record.found.exists == now->exists) return changed_name(name.path);
        unseen_changes_.insert(name);
    }
    for (size_t left = std::min(most, listings_.size()); left > 0; left--) {
        auto& [id, listing] = next_in_turn(listings_, listing_checked_to_);
        if (listing.is_served ? listing.is_fresh : !is_unchanged(id, listing, mounts))
            return changed_listing(listing.path);
    }
    return {};
}

Status NameLookups::check_unseen_changes() const {
    if (unseen_changes_.empty()) return {};
    return changed_name(unseen_changes_.begin()->path);
}

Status NameLookups::check_served() const {
    struct stat facts{};
    for (const auto& [name, record] : names_) {
        if (!record.is_served) continue;
        const auto file = find_anywhere(name.path, name.last);
        auto now = file && fstat(file.get(), &facts) == 0 ? found_in(facts) : Found();
        if (record.found.link_target) now.link_target = link_target_of(file.get());
        if (!is_same(record.found, now) || now.link_target != record.found.link_target) return changed_name(name.path);
    }
    for (const auto& [id, listing] : listings_) {
        if (!listing.is_served) continue;
        const auto directory = find_anywhere(listing.path, LastLink::follow);
        if (!directory || fstat(directory.get(), &facts) < 0 || id_in(facts) != id ||
            in_ns(facts.st_ctim) != listing.ctime_ns)
            return changed_listing(listing.path);
    }
    return {};
}

// A name that was recorded without a look shows only now that it is served.
std::function<Status()> NameLookups::plan_served_check(HomePid reader) {
    if (!has_seen_file_servers()) return {};
    MountView mounts{HomeTid(reader.value)};
    for (auto& [name, record] : names_) record.is_served = record.is_served || !look(name, mounts);
    const auto is_served = [](const auto& each) { return each.second.is_served; };
    if (std::ranges::none_of(names_, is_served) && std::ranges::none_of(listings_, is_served)) return {};
    return [copy = *this] { return copy.check_served(); };
}

}  // namespace omx
