#include "supervisor/checkpoints/effects/name_lookups.h"

#include <fcntl.h>
#include <fmt/core.h>

#include <algorithm>

#include "protocol/base/dirents.h"
#include "protocol/base/file_systems.h"
#include "protocol/base/time_units.h"
#include "supervisor/checkpoints/effects/next_in_turn.h"
#include "supervisor/files/cache/snapshots.h"
#include "supervisor/saving/file/file_digests.h"

namespace omx {
namespace {

FileId id_in(const struct stat& facts) { return {facts.st_dev, facts.st_ino}; }

std::unexpected<Error> changed_name(std::string_view path) {
    return fail(fmt::format("{} has changed since it was looked up", path));
}

std::unexpected<Error> changed_listing(std::string_view path) {
    return fail(fmt::format("the directory {} has changed since it was listed", path));
}

}  // namespace

NameLookups::Found NameLookups::found_in(const struct stat& facts) const {
    if (created_.contains(id_in(facts))) return {};
    if (!S_ISREG(facts.st_mode) && !S_ISLNK(facts.st_mode)) return {.exists = true, .id = id_in(facts)};
    return {.exists = true, .id = id_in(facts), .bytes = facts.st_size, .mtime_ns = in_ns(facts.st_mtim)};
}

std::optional<NameLookups::Found> NameLookups::look(const Name& name, MountView& mounts) const {
    struct stat facts{};
    if (stat_without_event(name.path, facts, mounts, name.last)) return found_in(facts);
    return errno == kServed ? std::nullopt : std::optional(Found());
}

bool NameLookups::is_same(const Found& then, const Found& now) const {
    if (then.id == FileId()) return then.exists == now.exists;
    if (created_.contains(then.id)) return true;
    return written_.contains(then.id) ? then.id == now.id : then == now;
}

// Nobody can have heard of the guest's lookup yet, so what is there now is as good as what it has found.
void NameLookups::add(HomePid reader, const Lookup& lookup) {
    const auto known = names_.find(lookup.name);
    if (known != names_.end()) {
        known->second.is_for_a_change |= lookup.is_for_a_change;
        if (known->second.is_for_a_change || lookup.exists == known->second.found.exists) return;
    }
    Record record{.is_for_a_change = lookup.is_for_a_change};
    struct stat facts{};
    MountView mounts{HomeTid(reader.value)};
    if (!lookup.opened_file.empty() && cached_stat(lookup.opened_file, facts)) {
        record.found = found_in(facts);
    } else if (lookup.exists != false) {
        const auto found = look(lookup.name, mounts);
        const bool is_cached = !found && stat_from_cache(lookup.name.path, facts, lookup.name.last);
        if (!found && !is_cached && !lookup.exists) return;
        record.found = is_cached ? found_in(facts) : found.value_or(Found{.exists = true});
        record.is_served = !found;
    }
    // A guest that waits for a name to appear or vanish has now seen what a second run will see.
    if (known != names_.end() && known->second.found.exists == record.found.exists) return;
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
        if (!created_.contains({id->device, inode})) digest += checksum_of(as_view(entry_at(entries, at).name)).front();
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
    names_.merge(later.names_);
    listings_.merge(later.listings_);
}

bool NameLookups::has_found(FileId id) const {
    return std::ranges::any_of(names_, [&](const auto& each) { return each.second.found.id == id; });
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
        const int flags = name.last == LastLink::keep ? AT_SYMLINK_NOFOLLOW : 0;
        const bool exists = fstatat(AT_FDCWD, name.path.c_str(), &facts, flags) == 0;
        if (!is_same(record.found, exists ? found_in(facts) : Found())) return changed_name(name.path);
    }
    for (const auto& [id, listing] : listings_) {
        if (!listing.is_served) continue;
        if (stat(listing.path.c_str(), &facts) < 0 || id_in(facts) != id || in_ns(facts.st_ctim) != listing.ctime_ns)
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
