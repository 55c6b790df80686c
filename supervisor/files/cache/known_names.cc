#include "supervisor/files/cache/known_names.h"

#include <dirent.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/fs.h>
#include <poll.h>
#include <sys/inotify.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>

#include "protocol/base/dirents.h"
#include "protocol/metadata/container_paths.h"
#include "supervisor/files/cache/snapshots.h"
#include "supervisor/files/containers/plain_access.h"

namespace omx {

using namespace std::chrono_literals;

namespace {
constexpr size_t kMostDirectories = 4096, kMostNames = 1 << 16;
constexpr uint64_t kMostBytesToList = 32 << 10, kBytesForAsk = 2048;          // a directory of 4 KiB may have 200 names
constexpr size_t kMostEntriesBytes = 256 << 10;
constexpr unsigned kAsksToList = 2, kMostChanges = 32;
constexpr unsigned kStepsToFind = 64, kMostUnanswered = 16;
constexpr uint32_t kChanges = IN_CREATE | IN_DELETE | IN_MOVED_FROM | IN_MOVED_TO | IN_ATTRIB | IN_DELETE_SELF | IN_MOVE_SELF;
// Setting only one of its times raises these and no IN_ATTRIB.
constexpr uint32_t kUses = IN_ACCESS | IN_MODIFY;

constexpr uint32_t kDirectoryEvents = kChanges | IN_ONLYDIR | IN_DONT_FOLLOW;

NameKind kind_of_mode(mode_t mode) { return S_ISDIR(mode) ? NameKind::directory : S_ISLNK(mode) ? NameKind::link : NameKind::file; }

size_t most_files() { return std::clamp<size_t>(InotifyLimits::of_user().watches / 8, 1024, 12288); }
}  // namespace

bool KnownNames::begin() {
    if (in_use()) return true;
    constexpr unsigned kFewQuestions = 16;                 // they cost the user no inotify instance
    if (++questions_ <= kFewQuestions) return false;
    if (!mount_changes_) mount_changes_.reset(open("/proc/self/mountinfo", O_RDONLY | O_CLOEXEC));
    if (!mount_changes_ || !changes_.open()) return false;
    questions_ = 0;
    mounts_.reset();
    return true;
}

void KnownNames::forget() {
    if (!mount_changes_) return;
    files_.drop("/");
    stop_watching("/");
    requested_.clear();
    busy_.clear(), tree_.clear(), mounts_.reset();
    news_ = {.afresh = true, .moves = news_.moves + 1};
}

std::optional<NamesFrame> KnownNames::take_news() {
    if (!has_news()) return std::nullopt;
    pins_.report(news_);
    std::ranges::copy(std::exchange(ended_image_pins_, {}), std::back_inserter(news_.retiring));
    moves_told_ = news_.moves;
    return std::exchange(news_, {.moves = moves_told_});
}

const MountTable& KnownNames::mounts() {
    if (mounts_) return *mounts_;
    mounts_ = read_mounts_();
    for (const auto& view : views_.all()) mounts_->add(*view);
    return *mounts_;
}

// Only while a change of the mounts would be noticed.
bool KnownNames::is_local(uint64_t id) {
    auto mount = in_use() ? mounts().find(id) : std::nullopt;
    return mount && mount->names == MountTraits::Names::all;
}

NameTree::Found KnownNames::walk(std::string_view path, const std::string& from, bool follows) {
    if (!begin()) return {};
    if (tree_.size() > kMostNames || directories_.size() > kMostDirectories) forget();
    last_asked_ = Clock::now();
    for (unsigned step = 0; step < kStepsToFind; step++) {
        auto found = tree_.find(path, from, follows);
        if (is_wanted_from_image(found)) {
            misses_in_images_++;
            if (unanswered_.size() == kMostUnanswered) unanswered_.erase(unanswered_.begin());
            unanswered_.push_back({std::string(path), from, follows});
            return found;
        }
        if (found.kind != NameKind::unknown || found.unknown.empty() || !look_at(found.unknown)) return found;
    }
    return {};
}

// The file threads are asked for what is missing.
bool KnownNames::is_wanted_from_image(const NameTree::Found& found) {
    const auto& path = found.kind == NameKind::unknown ? found.unknown : found.path;
    auto view = found.facts ? nullptr : views_.at(path);
    if (!view) return false;
    auto [in, name] = found.kind == NameKind::directory ? std::pair(path, std::string()) : split_path(path);
    auto d = in != "/" && view->image_at(in) ? entered(in) : nullptr;
    if (d) d->image->want(name);
    return d;
}

void KnownNames::on_image_news(const std::string& path, ImageDirectory::News news) {
    // Python looks there right behind each source file.
    const std::string compiled = "__pycache__";
    auto has_compiled = std::ranges::count(news.names, compiled, &ToldName::name) > 0;
    tell(path, std::move(news.names), news.itself.has_value());
    if (news.itself) news.itself->name = split_path(path).second, tell(split_path(path).first, {std::move(*news.itself)});
    const PlainAccess access;
    for (const auto& question : std::exchange(unanswered_, {})) walk(question.path, question.from, question.follows);
    if (has_compiled) walk(join_path(path, compiled), "", false);
    if (on_late_news_) on_late_news_();
}

void KnownNames::on_view_end(const ContainerView& view) {
    if (!in_use()) return;
    take_back_directory(view.prefix());
    news_.moves++;
    std::ranges::copy(view.pins(), std::back_inserter(ended_image_pins_));
}

// Tells of one name, or of all in its directory. False: nothing can be said.
bool KnownNames::look_at(const std::string& path) {
    auto [in, name] = split_path(path);
    if (is_container_name(name)) {
        if (!views_.at(path)) return false;
        mounts_.reset();                                   // The ids of an ended container's mounts are used again.
        return tell(in, {{.name = name, .kind = NameKind::directory}}), true;
    }
    auto d = entered(in);
    if (!d || (d->mount.names != MountTraits::Names::all && !mounts().leads_to_cached_mount(path))) return false;
    auto asks_to_list = std::max<uint64_t>(kAsksToList, d->bytes / kBytesForAsk);       // to tell of all costs as much as some questions
    if (is_listed(split_path(in).first)) asks_to_list /= 2;
    if (++d->asked == asks_to_list && d->bytes <= kMostBytesToList && !d->is_listed && list(in, entries_of(in))) return true;
    struct statx facts;
    ToldName told{.name = name};
    const MountedPath way(path);
    if (!way) return false;
    if (!facts_of_name(way, facts)) {
        if (errno != ENOENT || !watched(in)) return false;
        told.kind = NameKind::nothing;
    } else {
        told.kind = kind_of_mode(facts.stx_mode);
    }
    if (told.kind == NameKind::link) {
        if (!d->keeps_links) return false;
        std::array<char, PATH_MAX> target;
        auto n = readlink(way.c_str(), target.data(), target.size());
        if (n <= 0 || n == PATH_MAX) return false;
        told.target.assign(target.data(), static_cast<size_t>(n));
    }
    if (d->check == Check::polling && !start_polling(path, way, facts, *d)) return false;
    tell(in, {std::move(told)});
    return true;
}

// Only a link or a directory is worth a system call for each frame.
bool KnownNames::start_polling(const std::string& path, const MountedPath& way, const struct statx& facts,
                               const Directory& parent) {
    auto mount = mounts().find(facts.stx_mnt_id);
    bool is_link = S_ISLNK(facts.stx_mode);
    // Polling would use privileges that a container of root's may lack.
    if (!mount || !mount->may_poll || (geteuid() == 0 && views_.at(path))) return false;
    bool leads_on = is_link ? parent.mount.names == MountTraits::Names::all
                            : S_ISDIR(facts.stx_mode) && faccessat(AT_FDCWD, way.c_str(), X_OK, AT_EACCESS) == 0;
    if (!leads_on) return false;
    // No watch may see the parent become sticky, or move away and back while home looks below it. Its ctime shows both.
    if (auto in = split_path(path).first; is_link || polled_.has(in)) {
        struct statx now;
        const MountedPath way_in(in);
        if (!facts_of_name(way_in, now) || (is_link && (now.stx_mode & S_ISVTX))) return false;
        if (!polled_.add_with_ctime(in, now, way_in.passes_autofs())) return false;
    }
    // A new link may get the inode number of the one that it replaces.
    return is_link ? polled_.add_with_ctime(path, facts, way.passes_autofs())
                   : polled_.add(path, facts, way.passes_autofs());
}

// One where "A" is "a", or where names read otherwise once a key is there: what changes has another name than what was told.
bool KnownNames::names_are_plain(const std::string& directory, const struct statx& facts) {
    UniqueFd fd(open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW));
    int flags = 0;
    bool folds = fd && ioctl(fd.get(), FS_IOC_GETFLAGS, &flags) == 0 && (flags & FS_CASEFOLD_FL);
    return fd && !folds && !(facts.stx_attributes & STATX_ATTR_ENCRYPTED);
}

// Null if the node can know none of its names.
KnownNames::Directory* KnownNames::entered(const std::string& path) {
    using enum MountTraits::Names;
    if (auto known = directories_.find(path); known != directories_.end())
        return known->second.check == Check::none ? nullptr : &known->second;
    if (!in_use() || !changes_.has_room()) return nullptr;
    if (auto view = views_.at(path); view && view->image_at(path)) {
        if (directories_.size() >= pins_.capacity()) return nullptr;         // Each takes a descriptor of the file threads.
        auto image = std::make_shared<ImageDirectory>(view, path, std::bind_front(&KnownNames::on_image_news, this, path));
        return &(directories_[path] = {.check = Check::needless, .image = std::move(image)});
    }
    const MountedPath way(path);
    if (!way) return nullptr;
    struct statx facts;
    auto mount =
        facts_of_name(way, facts) && (facts.stx_mask & STATX_MNT_ID) ? mounts().find(facts.stx_mnt_id) : std::nullopt;
    auto& d = directories_[path];
    // Renaming a directory above an autofs mount takes that from its known place.
    if (!mount || (mount->passes_autofs && !way.passes_autofs())) return nullptr;
    if (faccessat(AT_FDCWD, way.c_str(), X_OK, AT_EACCESS) < 0) return nullptr;
    d = {.mount = *mount,
         .bytes = facts.stx_size,
         .changed_ns = ctime_ns_of(facts),
         .keeps_links = !(facts.stx_mode & S_ISVTX)};
    if (mount->names == ways_to_mounts || (mount->names == all && !names_are_plain(way.text(), facts))) {
        // Subdirectories inherit case folding and encryption, but not the lack of the right to read.
        if (faccessat(AT_FDCWD, way.c_str(), R_OK, AT_EACCESS) == 0) d.mount.names = ways_to_mounts;
        d.check = Check::polling;
        return &d;
    }
    d.watch = changes_.add_watch(way.text(), kDirectoryEvents | IN_MASK_ADD);
    if (d.watch < 0) return nullptr;
    d.check = Check::inotify;
    paths_[d.watch].push_back(path);
    return &d;
}

// Watched from now on, if it can be. Null unless the node may know all about it.
KnownNames::Directory* KnownNames::watched(const std::string& path) {
    auto d = entered(path);
    return d && d->check == Check::inotify && d->mount.names == MountTraits::Names::all ? d : nullptr;
}

bool KnownNames::is_watched(const std::string& directory) {
    if (directory == "/" ? !in_use() : walk(directory, "", false).path != directory) return false;
    auto d = entered(directory);
    return d && d->image ? d->image->is_listed() : watched(directory) != nullptr;
}

Bytes KnownNames::entries_of(const std::string& directory) {
    auto d = watched(directory);
    if (!d) return {};
    UniqueFd place(
        open(MountedPath(directory, d->mount.passes_autofs).c_str(), O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
    return read_entries(place.get(), kMostEntriesBytes, true);
}

// Not of one where names come and go. What a link leads to is said when somebody asks.
bool KnownNames::list(const std::string& path, View entries) {
    if (busy_.contains(path) || entries.empty()) return false;
    std::vector<ToldName> names;
    const auto& automounts = own_automounts();
    for (size_t at = 0; entry_at(entries, at).bytes; at += entry_at(entries, at).bytes) {
        auto entry = entry_at(entries, at);
        if (entry.name == "." || entry.name == ".." || tree_.knows(path, entry.name)) continue;
        auto kind = entry.type == DT_UNKNOWN || entry.type == DT_LNK ? NameKind::unknown : kind_of_mode(DTTOIF(entry.type));
        // Entering an automount point may fail.
        if (kind == NameKind::directory && automounts.managed_part(join_path(path, entry.name)).size() > path.size())
            kind = NameKind::unknown;
        names.push_back({.name = std::string(entry.name), .kind = kind});
    }
    directories_.at(path).is_listed = true;
    tell(path, std::move(names), true);
    return true;
}

// The oldest ones give way. Retired pins count until the node has released them, so a quarter is left for those.
void KnownNames::make_room(bool pinned) {
    while (pinned && pins_.active() >= pins_.capacity() / 4 * 3 && !files_.oldest(true).empty()) take_back_file(files_.oldest(true));
    while (files_.size() >= most_files()) take_back_file(files_.oldest(files_.oldest(false).empty()));
}

// Most files are asked for once, and a watcher would see home's own open of one of the user's.
void KnownNames::note_request(const std::string& path, const Wish& wish, const std::function<bool(FileId)>& must_not_open) {
    struct stat facts{};
    if (!watched(split_path(path).first) || lstat(MountedPath(path).c_str(), &facts) < 0 || !S_ISREG(facts.st_mode)) return;
    if (must_not_open && must_not_open({facts.st_dev, facts.st_ino})) return;
    if (requested_.size() >= kMostNames) requested_.clear();
    const bool is_repeated = !requested_.insert(path).second;
    if (is_repeated || (wish.pins && (facts.st_uid != geteuid() || is_below(inner_path_of(path), "/usr")))) tell_file(path, wish);
}

void KnownNames::tell_file(const std::string& path, const Wish& wish) {
    auto [in, name] = split_path(path);
    auto d = watched(in);
    if (!d) return;
    auto possible = wish;
    possible.pins &= d->mount.may_pin;
    if (files_.satisfies(path, possible)) return;
    make_room(possible.pins);
    if (possible.pins && pins_.is_full()) return;
    bool had_facts = files_.has(path);
    if (auto file = files_.watch(path, d->mount, possible)) tell(in, {*file});
    else if (had_facts) tell(in, {{.name = name}});
}

// The node may list it only where home's own open file can go on from the offsets of ours.
bool KnownNames::tell_directory(const std::string& path, const Wish& wish) {
    auto d = path == "/" || walk(path, "", false).path != path ? nullptr : watched(path);
    if (!d || d->mount.system.copies_up) return false;
    bool pins = wish.pins && !d->pin && d->mount.may_pin && d->mount.system.has_stable_offsets && !pins_.is_full() && pins_.active() < pins_.capacity() / 8 * 7;
    if (d->has_facts && !pins && !wish.permissions) return true;
    auto [in, name] = split_path(path);
    ToldName told{.name = name, .kind = NameKind::directory, .facts = {}, .pin = d->pin};
    const MountedPath way(path, d->mount.passes_autofs);
    UniqueFd place(open(way.c_str(), O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
    if (pins) told.entries = read_entries(place.get(), kMostEntriesBytes, true);
    int watch = changes_.add_watch(way.text(), kUses | kDirectoryEvents);
    if (!paths_.contains(watch)) changes_.remove_watch(watch);       // Another directory has taken the name.
    if (watch != d->watch || fstat(place.get(), &told.facts.emplace()) < 0)
        return false;
    told.extras = StatxExtras::of(place.get(), *told.facts);
    told.traits.is_stamped_by_reads = files_.is_stamped_by_reads(d->mount, *told.facts);
    if (!d->has_facts) d->accessed = told.facts->st_atim;
    if (!d->has_facts) d->changed_ns = in_ns(told.facts->st_ctim);
    if (!told.entries.empty() && (d->is_listed || list(path, told.entries))) told.pin = d->pin = pins_.add(std::move(place));
    else told.entries.clear();
    if (wish.permissions) d->permits = permissions_for(way.text());
    told.permits = d->permits;
    d->has_facts = true;
    tell(in, {std::move(told)});
    return true;
}

void KnownNames::drop_facts(const std::string& path) {
    auto d = directories_.find(path);
    if (d == directories_.end() || !std::exchange(d->second.has_facts, false)) return;
    pins_.retire(std::exchange(d->second.pin, 0));
    auto [in, name] = split_path(path);
    tell(in, {{.name = name, .kind = NameKind::directory}});
}

void KnownNames::tell(const std::string& directory, std::vector<ToldName> names, bool is_all) {
    for (auto& name : names)
        if (auto view = name.facts && !views_.all().empty() ? views_.at(join_path(directory, name.name)) : nullptr) view->translate_owner(*name.facts);
    news_.told.push_back({directory, is_all, std::move(names)});
    tree_.tell(news_.told.back());
}

// ---- changes ----

// A job that has stopped asking gives its watches and pins back.
void KnownNames::look() {
    views_.look_at_mounts();
    if (directories_.empty()) return;
    auto now = Clock::now();
    if (files_.is_outdated() || now > last_asked_ + 30s) return forget();
    std::array<pollfd, 2> both{{{changes_.fd(), POLLIN, 0}, {mount_changes_.get(), POLLPRI, 0}}};
    poll(both.data(), both.size(), 0);
    if (both[1].revents) forget();                       // other names lie at the same paths, and no event says so
    if (both[0].revents) changes_.read_events(std::bind_front(&KnownNames::on_event, this));
    for (const auto& path : polled_.outdated()) take_back_directory(path);
}

void KnownNames::on_event(int watch, uint32_t mask, std::string_view name) {
    if (mask & IN_Q_OVERFLOW) forget();
    for (auto& path : files_.outdated_by(watch, mask)) take_back_file(path);
    auto found = paths_.find(watch);
    if (found == paths_.end()) return;                   // nobody watches it any more
    for (auto& path : std::vector(found->second)) on_change(path, mask, name);
}

void KnownNames::on_change(const std::string& directory, uint32_t what, std::string_view name) {
    bool is_directory = what & IN_ISDIR;
    auto d = directories_.find(directory);
    if (d == directories_.end()) return;
    // Only a new modification time raises IN_MODIFY for the directory itself, and it may leave the ctime in the same tick.
    if ((what & IN_MODIFY) && name.empty()) drop_facts(directory);
    if (what & kUses) return on_use(directory, name.empty());
    if (name.empty()) return take_back_directory(directory);
    if ((what & IN_ATTRIB) && !is_directory) return;             // of files that is seen by those who are watched themselves
    if (!(what & IN_ATTRIB)) drop_facts(directory);
    take_back(directory, name, is_directory);
}

// The watch also reports each read and write of a file in it, of which there may be many.
void KnownNames::on_use(const std::string& directory, bool is_itself) {
    constexpr unsigned kMostReadsSeen = 1024;
    auto& d = directories_.at(directory);
    struct statx now;
    bool holds = !is_itself ? ++d.reads_seen < kMostReadsSeen
                            : facts_of_name(MountedPath(directory, d.mount.passes_autofs), now) &&
                                  ctime_ns_of(now) == d.changed_ns && now.stx_atime.tv_sec == d.accessed.tv_sec &&
                                  now.stx_atime.tv_nsec == d.accessed.tv_nsec;
    if (holds) return;
    d.reads_seen = 0;
    for (auto& path : paths_.at(d.watch)) drop_facts(path);
    int watch = changes_.add_watch(MountedPath(directory, d.mount.passes_autofs).text(), kDirectoryEvents);
    if (watch >= 0 && watch != d.watch) forget(), changes_.remove_watch(watch);
}

void KnownNames::take_back_directory(const std::string& path) {
    if (path == "/") return forget();
    auto [in, itself] = split_path(path);
    files_.drop(path);
    stop_watching(path);
    tell(in, {{.name = itself}});
}

// Its name stays, so this does not make its directory busy.
void KnownNames::take_back_file(const std::string& path) {
    auto [in, name] = split_path(path);
    files_.drop(path);
    tell(in, {{.name = name, .kind = NameKind::file}});
}

void KnownNames::take_back(const std::string& directory, std::string_view name, bool is_directory) {
    auto path = join_path(directory, name);
    files_.drop(path);
    if (is_directory) stop_watching(path);
    if (!tree_.knows(directory, name)) return;
    auto d = directories_.find(directory);
    bool is_busy = d != directories_.end() && d->second.is_listed && ++d->second.changed > kMostChanges;
    if (!is_busy || directory == "/") return tell(directory, {{.name = std::string(name)}});
    busy_.insert(directory);
    take_back_directory(directory);
}

// It, and all below it: nobody would see any more who is moved there.
void KnownNames::stop_watching(const std::string& path) {
    polled_.drop(path);
    for (auto at = directories_.lower_bound(path); at != directories_.end() && at->first.starts_with(path);) {
        if (!is_below(at->first, path)) { ++at; continue; }
        auto paths = paths_.find(at->second.watch);
        if (paths != paths_.end()) std::erase(paths->second, at->first);
        if (paths != paths_.end() && paths->second.empty()) {
            changes_.remove_watch(at->second.watch);
            paths_.erase(paths);
        }
        pins_.retire(at->second.pin);
        at = directories_.erase(at);
        news_.moves++;
    }
}

}  // namespace omx
