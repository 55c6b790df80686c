#include "supervisor/fs/known_names.h"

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
#include <fstream>
#include <memory>

#include "supervisor/host/file_lease.h"
#include "supervisor/process/file_writers.h"

namespace omx {

namespace {
constexpr size_t kMostDirectories = 2048, kMostNames = 1 << 16, kMostListed = 1024;
constexpr uint64_t kMostBytesToList = 32 << 10, kBytesForAsk = 2048;          // a directory of 4 KiB may have 200 names
constexpr unsigned kAsksToList = 2, kMostChanges = 32;
constexpr unsigned kStepsToFind = 64;
// Of a directory: who is in it isn't any more where he was.
constexpr uint32_t kMoves = IN_DELETE | IN_MOVED_FROM | IN_MOVED_TO | IN_MOVE_SELF | IN_DELETE_SELF | IN_UNMOUNT;
constexpr uint32_t kChanges = IN_CREATE | IN_DELETE | IN_MOVED_FROM | IN_MOVED_TO | IN_ATTRIB | IN_DELETE_SELF | IN_MOVE_SELF;

// Where every change passes the kernel's own hooks.
bool is_ordinary(std::string_view type) {
    constexpr std::array types{"ext4", "ext3", "ext2", "xfs", "btrfs", "f2fs", "tmpfs", "overlay"};
    return std::ranges::find(types, type) != types.end();
}

std::string join(const std::string& directory, std::string_view name) {
    return (directory == "/" ? std::string() : directory) + "/" + std::string(name);
}

std::pair<std::string, std::string> split(const std::string& path) {
    auto at = path.rfind('/');
    return {at == 0 ? "/" : path.substr(0, at), path.substr(at + 1)};
}

bool is_below(std::string_view path, std::string_view directory) {
    return path.starts_with(directory) && (directory == "/" || path.size() == directory.size() || path[directory.size()] == '/');
}

NameKind kind_of_mode(mode_t mode) { return S_ISDIR(mode) ? NameKind::directory : S_ISLNK(mode) ? NameKind::link : NameKind::file; }

// Never asks a file server: AT_STATX_DONT_SYNC.
bool facts_of(const std::string& path, struct statx& facts) {
    constexpr int how = AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC;
    return statx(AT_FDCWD, path.c_str(), how, STATX_TYPE | STATX_MODE | STATX_SIZE | STATX_MNT_ID, &facts) == 0;
}

// A file can be mounted, too, from a file system of any kind.
bool is_mounted_there(const std::string& path, const std::string& directory) {
    struct statx file, around;
    return !facts_of(path, file) || !facts_of(directory, around) || file.stx_mnt_id != around.stx_mnt_id;
}

// Only root can write to it, and hasn't for long: so hardly anybody has it mapped to do so unseen.
bool is_installed(const struct stat& facts) {
    constexpr time_t hour = 3600;
    return S_ISREG(facts.st_mode) && facts.st_uid == 0 && !(facts.st_mode & (S_IWGRP | S_IWOTH)) && facts.st_mtime + hour < time(nullptr);
}

// One that has just been written will be written again, perhaps through a mapping.
bool is_at_rest(const struct stat& facts) { return S_ISREG(facts.st_mode) && facts.st_mtime + 2 < time(nullptr); }

size_t most_files() {
    static const size_t most = [] {
        size_t of_user = 0;
        std::ifstream("/proc/sys/fs/inotify/max_user_watches") >> of_user;
        return std::clamp<size_t>(of_user / 8, 2048, 12288);
    }();
    return most;
}
}  // namespace

bool KnownNames::begin() {
    if (changes_) return true;
    constexpr unsigned kFewQuestions = 16;                 // they cost the user no inotify instance
    if (gave_up_ || ++questions_ <= kFewQuestions) return false;
    changes_.reset(inotify_init1(IN_NONBLOCK | IN_CLOEXEC));
    mounts_.reset(open("/proc/self/mountinfo", O_RDONLY | O_CLOEXEC));
    if (changes_ && mounts_) return true;
    changes_.reset();
    gave_up_ = true;
    return false;
}

void KnownNames::forget() {
    for (auto& [path, d] : directories_)
        if (d.watch >= 0) inotify_rm_watch(changes_.get(), d.watch);
    stop_watching_files("/");
    directories_.clear(), paths_.clear(), busy_.clear();
    tree_.clear();
    news_ = {.afresh = true, .moved = true, .pid = {}, .directory = {}, .told = {}};
    mounts_known_ = false;
    facts_hold_until_ = std::chrono::system_clock::time_point::max();
}

// As mountinfo lists them: number, parent, device, root, where, options, more of them, "-", type …
std::optional<KnownNames::Directory> KnownNames::may_tell_of(uint64_t mount) {
    if (!std::exchange(mounts_known_, true)) {
        ordinary_.clear();
        std::ifstream lines("/proc/self/mountinfo");
        for (std::string line; std::getline(lines, line);) {
            auto type = line.find(" - ");
            if (type == std::string::npos) continue;
            auto name = std::string_view(line).substr(type + 3), options = std::string_view(line).substr(0, type);
            if (!is_ordinary(name.substr(0, name.find(' '))) || options.contains("nosymfollow")) continue;
            bool is_read_unseen = !options.contains("relatime") && !options.contains("noatime") && !options.contains("nodiratime");
            ordinary_[strtoull(line.c_str(), nullptr, 10)] = {.is_read_unseen = is_read_unseen};
        }
    }
    auto found = ordinary_.find(mount);
    return found == ordinary_.end() ? std::nullopt : std::optional(found->second);
}

void KnownNames::asked(std::string_view path, const std::string& directory, const NameQuestion& question, bool users_files) {
    if (!begin()) return;
    if (tree_.size() > kMostNames || directories_.size() > kMostDirectories || files_.size() > most_files()) forget();
    for (unsigned step = 0; step < kStepsToFind; step++) {
        auto found = tree_.find(path, directory, question.follows);
        bool wants_facts = question.wants == NameQuestion::Wants::facts && !found.facts && !found.path.empty();
        if (wants_facts) return found.kind == NameKind::directory ? tell_facts(found.path) : tell_facts_of_file(found.path, users_files);
        if (found.kind != NameKind::unknown || found.unknown.empty() || !look_at(found.unknown)) return;
    }
}

// Tells of one name, or of all in its directory. False: nothing can be said.
bool KnownNames::look_at(const std::string& path) {
    auto [in, name] = split(path);
    auto d = watched(in);
    if (!d) return false;
    if (++d->asked == d->asks_to_list && list(in)) return true;
    struct statx facts;
    ToldName told{.name = name};
    if (!facts_of(path, facts)) {
        if (errno != ENOENT) return false;
        told.kind = NameKind::nothing;
    } else {
        told.kind = kind_of_mode(facts.stx_mode);
    }
    if (told.kind == NameKind::link) {
        if (!d->keeps_links) return false;
        std::array<char, PATH_MAX> target;
        auto n = readlink(path.c_str(), target.data(), target.size());
        if (n <= 0 || n == PATH_MAX) return false;
        told.target.assign(target.data(), static_cast<size_t>(n));
    }
    tell(in, {std::move(told)});
    return true;
}

// One where "A" is "a", or where names read otherwise once a key is there: what changes has another name than what was told.
bool KnownNames::names_are_plain(const std::string& directory, const struct statx& facts) {
    UniqueFd fd(open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW));
    int flags = 0;
    bool folds = fd && ioctl(fd.get(), FS_IOC_GETFLAGS, &flags) == 0 && (flags & FS_CASEFOLD_FL);
    return fd && !folds && !(facts.stx_attributes & STATX_ATTR_ENCRYPTED);
}

// Watched from now on, if it can be: a directory of ours that lies in an ordinary file system. Nothing is asked of any other: its
// server may be gone.
KnownNames::Directory* KnownNames::watched(const std::string& path) {
    auto [at, is_new] = directories_.try_emplace(path);
    auto& d = at->second;
    if (!is_new) return d.watch < 0 ? nullptr : &d;
    struct statx facts;
    if (!facts_of(path, facts) || !(facts.stx_mask & STATX_MNT_ID)) return nullptr;
    auto mount = may_tell_of(facts.stx_mnt_id);
    if (!mount || faccessat(AT_FDCWD, path.c_str(), X_OK, AT_EACCESS) < 0 || !names_are_plain(path, facts)) return nullptr;
    d = *mount;
    d.keeps_links = !(facts.stx_mode & S_ISVTX);
    d.asks_to_list = std::max<unsigned>(kAsksToList, static_cast<unsigned>(std::min<uint64_t>(facts.stx_size, kMostBytesToList) / kBytesForAsk));
    d.watch = inotify_add_watch(changes_.get(), path.c_str(), kChanges | IN_ONLYDIR | IN_DONT_FOLLOW);
    if (d.watch < 0) return nullptr;
    paths_[d.watch].push_back(path);
    return &d;
}

// Not of a big one, nor of one where names come and go. What a link leads to is said when somebody asks.
bool KnownNames::list(const std::string& path) {
    struct statx facts;
    if (busy_.contains(path) || !facts_of(path, facts) || facts.stx_size > kMostBytesToList) return false;
    std::unique_ptr<DIR, int (*)(DIR*)> in(opendir(path.c_str()), closedir);
    std::vector<ToldName> names;
    while (auto entry = in ? readdir(in.get()) : nullptr) {
        std::string_view name = entry->d_name;
        if (name == "." || name == "..") continue;
        if (names.size() == kMostListed) return false;
        auto kind = entry->d_type == DT_UNKNOWN || entry->d_type == DT_LNK ? NameKind::unknown : kind_of_mode(DTTOIF(entry->d_type));
        if (!tree_.knows(path, name)) names.push_back({.name = std::string(name), .kind = kind});
    }
    if (!in) return false;
    directories_.at(path).is_listed = true;
    tell(path, std::move(names), true);
    return true;
}

// A change of any kind is seen, only not that somebody has read it, which most file systems note once a day, or if it had changed
// since (relatime, mount(8)). While that can't be, its facts hold. False: they don't.
bool KnownNames::hold_for_now(const struct stat& facts) {
    using namespace std::chrono;
    constexpr seconds day = 24h, margin = 1h;
    auto later = [](const timespec& x, const timespec& y) { return std::pair(x.tv_sec, x.tv_nsec) > std::pair(y.tv_sec, y.tv_nsec); };
    auto until = system_clock::from_time_t(facts.st_atim.tv_sec) + day - margin;
    if (!later(facts.st_atim, facts.st_mtim) || !later(facts.st_atim, facts.st_ctim) || until < system_clock::now()) return false;
    facts_hold_until_ = std::min(facts_hold_until_, until);
    return true;
}

bool KnownNames::watches(const std::string& path, const struct stat& facts) {
    if (S_ISDIR(facts.st_mode)) {                        // whatever changes its list changes its facts
        asked(path, "", {.wants = NameQuestion::Wants::facts});
        return tree_.find(path, "", false).facts != nullptr;
    }
    auto [in, name] = split(path);
    auto d = changes_ && tree_.knows(in, name) ? watched(in) : nullptr;
    if (!d || d->is_read_unseen || !hold_for_now(facts)) return false;
    return !written_.contains({facts.st_dev, facts.st_ino}) && watch_file(path, facts, facts.st_uid == geteuid() ? IN_OPEN : 0);
}

// Stores through a mapping raise no event, but the end of the mapping does: its file is closed then. Another name may have the same watch.
bool KnownNames::watch_file(const std::string& path, const struct stat& facts, uint32_t also) {
    auto known = files_.find(path);
    if (known != files_.end() && !(also & ~known->second.also)) return true;
    int watch = inotify_add_watch(changes_.get(), path.c_str(), IN_MODIFY | IN_ATTRIB | IN_CLOSE_WRITE | also | IN_DONT_FOLLOW | IN_MASK_ADD);
    if (watch < 0) return false;
    if (known != files_.end()) return known->second.also |= also, known->second.watch == watch;
    paths_[watch].push_back(path);
    files_[path] = {watch, {facts.st_dev, facts.st_ino}, also};
    watches_[files_[path].id] = watch;
    return true;
}

void KnownNames::note_writer(FileId id, bool begins) {
    if (!begins) return void(written_.extract(id));
    written_.insert(id);
    if (auto watch = watches_.find(id); watch != watches_.end())
        for (auto& path : std::vector(paths_[watch->second])) on_change(path, IN_MODIFY, {});
}

// Most files are asked for once, unless a program goes through their directory.
void KnownNames::tell_facts_of_file(const std::string& path, bool users_files) {
    auto in = split(path).first;
    auto d = watched(in);
    if (!d) return;
    if (users_files && ++d->asked_for_facts == d->asks_to_list + 1) tell_facts_of_all(in);
    if (asked_for_facts_.size() >= kMostNames) asked_for_facts_.clear();
    if (asked_for_facts_.insert(path).second) return;
    if (auto told = watched_facts(path, users_files)) tell(in, {std::move(*told)});
}

void KnownNames::tell_facts_of_all(const std::string& directory) {
    constexpr size_t kMostLookedAt = 2048;
    std::unique_ptr<DIR, int (*)(DIR*)> in(busy_.contains(directory) ? nullptr : opendir(directory.c_str()), closedir);
    std::vector<ToldName> names;
    for (size_t n = 0; auto entry = in && n < kMostLookedAt ? readdir(in.get()) : nullptr; n++) {
        auto path = join(directory, entry->d_name);
        if (entry->d_type != DT_REG || files_.contains(path)) continue;
        if (auto told = watched_facts(path, true)) names.push_back(std::move(*told));
    }
    if (!names.empty()) tell(directory, std::move(names));
}

// An interpreter asks for the source of each module, and doesn't read it: so whoever does may change its time of access.
std::optional<ToldName> KnownNames::watched_facts(const std::string& path, bool users_files) {
    struct stat facts;
    auto is_so = [&] {
        return lstat(path.c_str(), &facts) == 0 && (users_files ? is_at_rest(facts) : is_installed(facts)) &&
               !written_.contains({facts.st_dev, facts.st_ino});
    };
    auto [in, name] = split(path);
    if (!is_so() || is_mounted_there(path, in)) return std::nullopt;
    // It is opened before it is watched, and asked about afterwards: a later writer's open raises an event.
    auto watch_without_writer = [&] {
        bool is_asked = !is_installed(facts);
        if (is_asked && facts.st_uid != geteuid() && geteuid() != 0) return false;  // The kernel tells only the owner.
        if (FileLease::excludes_opens_of(facts)) return false;
        UniqueFd file(is_asked ? open(path.c_str(), O_RDONLY | O_NONBLOCK | O_NOFOLLOW | O_NOCTTY | O_CLOEXEC) : -1);
        if (is_asked && (!file || !has_no_other_writer(file.get()))) return false;
        if (watch_file(path, facts, IN_OPEN | IN_ACCESS) && (!is_asked || has_no_other_writer(file.get()))) return true;
        stop_watching_files(path);
        return false;
    };
    bool holds = files_.contains(path) ? !directories_.at(in).is_read_unseen && hold_for_now(facts)
                                       : watch_without_writer() && is_so();
    return holds ? std::optional(ToldName{.name = name, .kind = NameKind::file, .facts = facts}) : std::nullopt;
}

// It, and all below it.
void KnownNames::stop_watching_files(const std::string& path) {
    for (auto at = files_.lower_bound(path); at != files_.end() && at->first.starts_with(path);) {
        if (!is_below(at->first, path)) { ++at; continue; }
        auto& paths = paths_[at->second.watch];
        std::erase(paths, at->first);
        if (paths.empty()) {
            inotify_rm_watch(changes_.get(), at->second.watch);
            paths_.erase(at->second.watch);
            watches_.erase(at->second.id);
        }
        at = files_.erase(at);
    }
}

void KnownNames::tell_facts(const std::string& path) {
    auto d = watched(path);
    struct stat facts;
    if (!d || d->is_read_unseen || fstatat(AT_FDCWD, path.c_str(), &facts, AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT) < 0) return;
    if (!hold_for_now(facts)) return;
    d->has_facts = true;
    auto [in, name] = split(path);
    tell(in, {{.name = name, .kind = NameKind::directory, .facts = facts}});
}

void KnownNames::drop_facts(const std::string& path) {
    auto d = directories_.find(path);
    if (d == directories_.end() || !std::exchange(d->second.has_facts, false)) return;
    auto [in, name] = split(path);
    tell(in, {{.name = name, .kind = NameKind::directory}});
}

void KnownNames::tell(const std::string& directory, std::vector<ToldName> names, bool is_all) {
    news_.told.push_back({directory, is_all, std::move(names)});
    tree_.tell(news_.told.back());
}

// ---- changes ----

void KnownNames::look() {
    if (!changes_) return;
    std::array<pollfd, 2> both{{{changes_.get(), POLLIN, 0}, {mounts_.get(), POLLPRI, 0}}};
    if (std::chrono::system_clock::now() > facts_hold_until_) forget();
    if (poll(both.data(), both.size(), 0) <= 0) return;
    if (both[1].revents) forget();                       // other names lie at the same paths, and no event says so
    if (both[0].revents) read_changes();
}

void KnownNames::read_changes() {
    alignas(inotify_event) std::array<char, 16 << 10> buffer;
    for (ssize_t n; (n = read(changes_.get(), buffer.data(), buffer.size())) > 0;) {
        for (auto at = buffer.data(); at < buffer.data() + n;) {
            auto event = reinterpret_cast<const inotify_event*>(at);
            at += sizeof *event + event->len;
            if (event->mask & IN_Q_OVERFLOW) forget();
            auto found = paths_.find(event->wd);
            if (found == paths_.end()) continue;         // nobody watches it any more
            auto name = event->len ? std::string_view(event->name) : std::string_view();
            for (auto& path : std::vector(found->second)) on_change(path, event->mask, name);
        }
    }
}

void KnownNames::on_change(const std::string& directory, uint32_t what, std::string_view name) {
    bool is_directory = what & IN_ISDIR;
    if (!name.empty()) {
        if ((what & IN_ATTRIB) && !is_directory) return;             // of files that is seen by those who are watched themselves
        if (!(what & IN_ATTRIB)) drop_facts(directory);
        if (is_directory && (what & kMoves)) news_.moved = true, news_.pid = {};
        return take_back(directory, name, is_directory);
    }
    if (files_.contains(directory)) {
        if (what == IN_OPEN && !(files_.at(directory).also & IN_ACCESS) && has_no_writer_ && has_no_writer_(directory)) return;
        auto [in, file] = split(directory);
        if (!(what & (IN_OPEN | IN_ACCESS)) || !tree_.knows(in, file)) return take_back(in, file, false);
        stop_watching_files(directory);
        return tell(in, {{.name = file}});               // no change, so it does not make the directory busy
    }
    if (directory == "/") return forget();
    if (what & kMoves) news_.moved = true, news_.pid = {};
    auto [in, itself] = split(directory);
    take_back(in, itself, true);
}

void KnownNames::take_back(const std::string& directory, std::string_view name, bool is_directory) {
    auto path = join(directory, name);
    stop_watching_files(path);
    if (is_directory) stop_watching(path);
    if (!tree_.knows(directory, name)) return;
    auto d = directories_.find(directory);
    bool is_busy = d != directories_.end() && d->second.is_listed && ++d->second.changed > kMostChanges;
    if (!is_busy || directory == "/") return tell(directory, {{.name = std::string(name)}});
    busy_.insert(directory);
    stop_watching(directory);
    auto [in, itself] = split(directory);
    tell(in, {{.name = itself}});
}

// It, and all below it: nobody would see any more who is moved there.
void KnownNames::stop_watching(const std::string& path) {
    for (auto at = directories_.lower_bound(path); at != directories_.end() && at->first.starts_with(path);) {
        if (!is_below(at->first, path)) { ++at; continue; }
        auto paths = paths_.find(at->second.watch);
        if (paths != paths_.end()) std::erase(paths->second, at->first);
        if (paths != paths_.end() && paths->second.empty()) {
            inotify_rm_watch(changes_.get(), at->second.watch);
            paths_.erase(paths);
        }
        at = directories_.erase(at);
        news_.moved = true, news_.pid = {};
    }
}

}  // namespace omx
