#include "supervisor/process/open_files/kept_files.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <limits.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <set>

#include "loader/dump/original_files.h"
#include "loader/os/access_time.h"
#include "loader/os/mount_kinds.h"
#include "supervisor/base/slow_io/directly_used_file.h"
#include "supervisor/base/slow_io/served_file.h"
#include "supervisor/process/open_files/file_writers.h"
#include "supervisor/process/records/migration_registry.h"

namespace omx {

KeptFiles::Files& KeptFiles::OfProcess::own() {
    if (files.use_count() > 1) files = std::make_shared<Files>(*files);
    return *files;
}

const KeptFiles::Files& KeptFiles::files_of(HomePid pid) const {
    static const Files none;
    auto its = of_.find(pid);
    return its == of_.end() ? none : *its->second.files;
}

static bool is_program_of(HomePid pid, const struct stat& file) {
    struct stat program{};
    return (file.st_mode & S_IXUSR) && cached_stat(fmt::format("/proc/{}/exe", pid.value), program) &&
           program.st_dev == file.st_dev && program.st_ino == file.st_ino;
}

// The kernel refuses writes to a running program. Libraries and the system's files are replaced, not rewritten.
static bool may_be_rewritten(HomePid pid, int fd) {
    struct stat facts{};
    auto path = link_of_descriptor(fd);
    if (!cached_stat(fd, facts) || is_installed(path, facts) || path.ends_with(".so") || path.contains(".so.")) return false;
    return !is_program_of(pid, facts);
}

std::weak_ptr<UniqueFd> KeptFiles::keep(HomePid pid, const FileKey& key, int fd) {
    follow_modifications();  // Earlier ones do not concern this version.
    auto file = open_[{key.device, key.inode}].lock();
    auto now = file ? key_of(file->get()) : fail("");
    if (!now || identity(*now) != identity(key)) {                 // a file server may have given that number to another one
        // Opening a data file would raise inotify events. OriginalFiles::readable makes up for it when the content is needed.
        int how = is_data_file(fd) ? O_PATH : O_RDONLY | O_NONBLOCK;
        UniqueFd own(open(fmt::format("/proc/self/fd/{}", fd).c_str(), how | O_CLOEXEC));
        if (!own) return {};
        if (how != O_PATH) keep_access_time(own.get());
        file = std::make_shared<UniqueFd>(std::move(own));
    }
    keep(pid, key, file);
    if (may_be_rewritten(pid, fd)) watch_for_modifications(key, fd, file->get());
    watch_removal(pid, file->get());
    return file;
}

// A program stays mapped as long as it is kept, and an installed file is no temporary one.
void KeptFiles::watch_removal(HomePid pid, int fd) {
    struct stat facts{};
    if (!cached_stat(fd, facts)) return;
    const FileId id{facts.st_dev, facts.st_ino};
    if (!modifications_.has(id, ModificationWatch::kAttributes)) {
        if (is_installed(link_of_descriptor(fd), facts) || is_program_of(pid, facts)) return;
        if (facts.st_nlink > 0 && !MountView().of_descriptor(fd).is_served)
            modifications_.add(id, fd, ModificationWatch::kAttributes);
    }
    check_removal(fd);
}

void KeptFiles::check_removal(int fd) {
    struct stat facts{};
    if (cached_stat(fd, facts) && facts.st_nlink == 0 && open_.contains({facts.st_dev, facts.st_ino}))
        removed_.insert({facts.st_dev, facts.st_ino});
}

void KeptFiles::forget_unmapped(FileId id, const std::function<bool(uint64_t)>& is_on_its_way) {
    auto is_unmapped = [&](auto& file) {
        return std::get<FileId>(file.first) == id && !is_on_its_way(file.second.handle);
    };
    for (auto& [pid, its] : of_)
        if (std::ranges::any_of(*its.files, is_unmapped)) std::erase_if(its.own(), is_unmapped);
    forget_closed();
}

void KeptFiles::watch_served(HomePid pid, int path) {
    struct stat facts{};
    if (cached_stat(path, facts) && may_be_rewritten(pid, path)) watch_versions_of({facts.st_dev, facts.st_ino});
}

// Without a watch, the file is checked before each frame.
void KeptFiles::watch_for_modifications(const FileKey& key, int fd, int kept) {
    const FileId id{key.device, key.inode};
    bool is_watched = modifications_.has(id, ModificationWatch::kWrites);
    if (!is_watched) {
        auto system = file_system_of(fd);
        if (system.stamps == FileSystem::Stamps::immutable) return;
        is_watched = system.notifies && modifications_.add(id, kept, ModificationWatch::kWrites);
    }
    auto now = key_of(fd).value_or(key);
    if (!is_watched || now.bytes != key.bytes || now.mtime_ns != key.mtime_ns) watch_versions_of(id);
}

void KeptFiles::follow_modifications() {
    for (auto [id, mask] : modifications_.take_events()) {
        auto kept = open_.find(id);
        auto file = kept == open_.end() ? nullptr : kept->second.lock();
        if (file && (mask & ModificationWatch::kAttributes)) check_removal(file->get());
        if (mask == ModificationWatch::kAttributes || !modifications_.has(id, ModificationWatch::kWrites)) continue;
        watch_versions_of(id);
        for (auto& copy : copies_)
            if ((mask & IN_MODIFY) && copy.is_of(id.device, id.inode)) copy.outdate();
    }
}

void KeptFiles::keep(HomePid pid, const FileKey& key, std::shared_ptr<UniqueFd> file) {
    open_[{key.device, key.inode}] = file;
    auto& its = of_[pid];
    auto [kept, is_new] = its.own().try_emplace(identity(key));
    kept->second = {.fd = std::move(file), .handle = key.handle, .watched = kept->second.watched};
    its.new_ones += is_new;
}

WatchedCopy* KeptFiles::copy_of(const Identity& id) {
    WatchedCopy* found = nullptr;
    for (auto& copy : copies_)
        if (copy.is_in_use() && identity(copy.key()) == id && (!found || copy.is_shared())) found = &copy;
    return found;
}

// The node cannot tell two copies with one key apart, so a stale one stays stale for new mappings too.
bool KeptFiles::watch(WatchedCopy::Grant grant, const FileKey& key, int readable) {
    if (find(grant.pid, key) < 0) return false;
    auto& file = of_[grant.pid].own()[identity(key)];
    file.watched = true;
    auto* copy = copy_of(identity(key));
    if (!copy || !copy->is_shared()) copy = &copies_.emplace_back(key, file.fd, readable);
    copy->note_grant(grant);
    return true;
}

void KeptFiles::watch_private_mappings(int fd) {
    struct stat facts{};
    if (!cached_stat(fd, facts) || !open_.contains({facts.st_dev, facts.st_ino})) return;
    if (!is_path_only(fd)) outlast_tick(fd);
    watch_versions_of({facts.st_dev, facts.st_ino});
    if (is_path_only(fd)) outdate_copies_of(fd);
}

void KeptFiles::watch_versions_of(FileId id) {
    for (auto& [pid, its] : of_) {
        if (path_of(pid, id.device, id.inode).empty()) continue;
        for (auto& [version, file] : its.own()) {
            auto& [its_id, mtime_ns, ctime_ns, bytes] = version;
            if (its_id != id) continue;
            file.watched = true;
            FileKey key{.device = id.device, .inode = id.inode, .bytes = bytes, .mtime_ns = mtime_ns, .ctime_ns = ctime_ns};
            auto* copy = copy_of(version);
            (copy ? *copy : copies_.emplace_back(key, file.fd)).note_grant({pid, calls_of_(pid)});
        }
    }
}

bool KeptFiles::has_copy(uint64_t device, uint64_t inode) const {
    return std::ranges::any_of(copies_, [&](auto& copy) { return copy.is_of(device, inode); });
}

bool KeptFiles::may_pass_copies_on(HomePid pid) {
    for (auto& [id, file] : files_of(pid)) {
        auto* copy = file.watched ? copy_of(id) : nullptr;
        if (!copy) continue;
        if (is_export_mount(copy->key().device)) return false;  // The next node would map a copy, not the file.
        // A new key, as after a chmod, would not be watched.
        auto now = key_of(file.fd->get());
        if (copy->is_stale() || copy->needs_lease() || !now || identity(*now) != id) return false;
    }
    return true;
}

KeptFiles::Watch KeptFiles::watch_of(HomePid pid, const FileKey& key) {
    auto* copy = is_watched(pid, key) ? copy_of(identity(key)) : nullptr;
    return !copy ? Watch::none : copy->is_shared() ? Watch::shared : Watch::written;
}

void KeptFiles::restore_sharing(Image& image) const {
    for (auto& copy : copies_) {
        auto& key = copy.key();
        auto maps_it = [&](const Region& g) { return g.file >= 0 && image.files[static_cast<size_t>(g.file)].same_content(key); };
        auto is_other = [&](const Region& g) { return maps_it(g) && (g.kind != RegionKind::file || g.prot != PROT_READ); };
        if (!copy.is_shared() || key.bytes <= kMaxSharedBytes || !is_watched(image.pid, key) || std::ranges::any_of(image.regions, is_other)) continue;
        for (auto& g : image.regions)
            if (maps_it(g)) g.kind = RegionKind::shared_file, g.traits |= trait::never_written;
    }
}

void KeptFiles::outdate_copies_of(int fd) {
    auto key = key_of(fd).value_or(FileKey());
    for (auto& copy : copies_)
        if (copy.is_of(key.device, key.inode)) copy.outdate();
}

bool KeptFiles::is_stale(const Files::value_type& file) {
    auto* copy = file.second.watched ? copy_of(file.first) : nullptr;
    return copy && copy->is_stale();
}

bool KeptFiles::has_changed(HomePid pid) {
    return std::ranges::any_of(files_of(pid), [this](auto& file) { return is_stale(file); });
}

void KeptFiles::inherit(HomePid parent, HomePid child) {
    if (auto theirs = of_.find(parent); theirs != of_.end()) of_.insert_or_assign(child, OfProcess{.files = theirs->second.files});
}

void KeptFiles::forget(HomePid pid) {
    if (of_.erase(pid)) forget_closed();
}

void KeptFiles::forget_closed() {
    auto is_watched_by_any = [this](const WatchedCopy& copy) {
        return std::ranges::any_of(of_, [&](auto& each) { return is_watched(each.first, copy.key()); });
    };
    std::erase_if(copies_, [&](auto& copy) { return !is_watched_by_any(copy); });
    for (auto& [id, file] : open_)
        if (file.expired()) modifications_.remove(id);
    std::erase_if(open_, [](auto& f) { return f.second.expired(); });
}

std::vector<int> KeptFiles::of(HomePid pid) const {
    std::vector<int> all;
    for (auto& [id, file] : files_of(pid))
        if (all.empty() || all.back() != file.fd->get()) all.push_back(file.fd->get());
    return all;
}

int KeptFiles::find(HomePid pid, const FileKey& key) const {
    auto& files = files_of(pid);
    auto file = files.find(identity(key));
    return file == files.end() ? -1 : file->second.fd->get();
}

std::shared_ptr<UniqueFd> KeptFiles::share(HomePid pid, const FileKey& key) const {
    auto& files = files_of(pid);
    auto file = files.find(identity(key));
    return file == files.end() ? nullptr : file->second.fd;
}

std::string KeptFiles::path_of(HomePid pid, uint64_t device, uint64_t inode) const {
    auto& files = files_of(pid);
    FileId id{device, inode};
    auto at = files.lower_bound({id, INT64_MIN, INT64_MIN, 0});
    return at == files.end() || std::get<FileId>(at->first) != id ? "" : link_of_descriptor(at->second.fd->get());
}

// Who has thousands is asked less often: the answer is as long.
bool KeptFiles::has_many_new(HomePid pid) const {
    constexpr size_t kMany = 48;
    auto its = of_.find(pid);
    return its != of_.end() && its->second.new_ones >= std::max(kMany, its->second.were_mapped / 2);
}

// No file server is asked. FUSE hides a file that is removed while it is open, so there any file may be such a one.
bool KeptFiles::has_removed(HomePid pid) const {
    constexpr uint64_t kBigBytes = 4 << 20;
    return std::ranges::any_of(files_of(pid), [](auto& file) {
        struct statx facts;
        auto served = ServedFile::behind(file.second.fd->get());
        if (served && !served->is_on_network()) return true;
        return (served || std::get<uint64_t>(file.first) >= kBigBytes) &&
               statx(file.second.fd->get(), "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_NLINK, &facts) == 0 && facts.stx_nlink == 0;
    });
}

void KeptFiles::ask(HomePid pid, uint64_t question) {
    auto& its = of_[pid];
    its.question = question, its.new_ones = 0;
}

std::optional<HomePid> KeptFiles::sweep(uint64_t question, std::span<const MapsEntry> maps,
                                        const std::function<bool(uint64_t)>& is_on_its_way) {
    auto its = std::ranges::find(of_, question, [](auto& each) { return each.second.question; });
    if (its == of_.end() || maps.empty()) return std::nullopt;
    std::set<FileId> mapped;
    for (auto& e : maps) mapped.insert(e.id());
    auto& files = its->second.own();
    bool has_stale = false;
    for (auto& file : files) {
        if (!is_stale(file) || is_on_its_way(file.second.handle)) continue;
        file.second.watched = mapped.contains(std::get<FileId>(file.first));
        has_stale |= file.second.watched;
    }
    for (auto at = files.begin(); at != files.end();) {
        bool missed = !mapped.contains(std::get<FileId>(at->first)) && !is_on_its_way(at->second.handle);
        at = std::exchange(at->second.missed, missed) && missed ? files.erase(at) : std::next(at);
    }
    its->second.were_mapped = mapped.size();
    forget_closed();
    return has_stale ? std::optional(its->first) : std::nullopt;
}

void KeptFiles::join(MigrationRegistry& registry) {
    registry.add({
        .resume = [this](DeputyProcess& p, Resumption how) {
            if (how == Resumption::runs_at_home) forget(p.pid);
            if (how != Resumption::moved_on) return;
            for (auto& copy : copies_)
                if (is_watched(p.pid, copy.key())) copy.note_grant({p.pid, p.calls});
        },
        .inherit = [this](DeputyProcess& parent, DeputyProcess& child) { inherit(parent.pid, child.pid); },
        .forget = [this](DeputyProcess& p, ProgramEnd) { forget(p.pid); }});
}

}  // namespace omx
