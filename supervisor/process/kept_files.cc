#include "supervisor/process/kept_files.h"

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

std::weak_ptr<UniqueFd> KeptFiles::keep(HomePid pid, const FileKey& key, int fd) {
    auto& known = open_[{key.device, key.inode}];
    auto file = known.lock();
    auto now = file ? key_of(file->get()) : fail("");
    if (!now || identity(*now) != identity(key)) {                 // a file server may have given that number to another one
        // Opening a data file would raise inotify events. OriginalFiles::readable makes up for it when the content is needed.
        int how = is_data_file(fd) ? O_PATH : O_RDONLY | O_NONBLOCK;
        UniqueFd own(open(fmt::format("/proc/self/fd/{}", fd).c_str(), how | O_CLOEXEC));
        if (!own) return {};
        if (how != O_PATH) keep_access_time(own.get());
        file = std::make_shared<UniqueFd>(std::move(own));
        known = file;
    }
    auto& its = of_[pid];
    auto [kept, is_new] = its.own().try_emplace(identity(key));
    kept->second = {.fd = std::move(file), .handle = key.handle, .watched = kept->second.watched};
    its.new_ones += is_new;
    return known;
}

void KeptFiles::watch(HomePid pid, const FileKey& key) {
    if (find(pid, key) < 0) return;
    auto& file = of_[pid].own()[identity(key)];
    file.watched = true;
    if (key.bytes <= kMaxSharedBytes) return;
    std::erase_if(large_, [&](auto& copy) { return copy.key.same_content(key); });
    large_.push_back({key, file.fd});
}

void KeptFiles::restore_sharing(Image& image) const {
    for (auto& copy : large_) {
        auto maps_it = [&](const Region& g) { return g.file >= 0 && image.files[static_cast<size_t>(g.file)].same_content(copy.key); };
        auto is_other = [&](const Region& g) { return maps_it(g) && (g.kind != RegionKind::file || g.prot != PROT_READ); };
        if (!is_watched(image.pid, copy.key) || std::ranges::any_of(image.regions, is_other)) continue;
        for (auto& g : image.regions)
            if (maps_it(g)) g.kind = RegionKind::shared_file, g.traits |= trait::never_written;
    }
}

void KeptFiles::outdate_copies_of(int fd) {
    auto key = key_of(fd).value_or(FileKey());
    for (auto& copy : large_) copy.is_stale |= copy.key.device == key.device && copy.key.inode == key.inode;
}

// Not by its ctime: a library that an update replaces only loses its name. A store through a mapping sets the mtime, too.
bool KeptFiles::is_stale(const Files::value_type& file) {
    auto& [id, mtime_ns, ctime_ns, bytes] = file.first;
    struct statx now;
    if (!file.second.watched) return false;
    if (statx(file.second.fd->get(), "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_MTIME | STATX_SIZE, &now) < 0) return false;
    return now.stx_size != bytes || now.stx_mtime.tv_sec * 1'000'000'000 + now.stx_mtime.tv_nsec != mtime_ns;
}

bool KeptFiles::has_changed(HomePid pid) const { return std::ranges::any_of(files_of(pid), is_stale); }

void KeptFiles::inherit(HomePid parent, HomePid child) {
    if (auto theirs = of_.find(parent); theirs != of_.end()) of_.insert_or_assign(child, OfProcess{.files = theirs->second.files});
}

void KeptFiles::take_from(const KeptFiles& others, HomePid pid) {
    for (auto& [id, file] : of_[pid].own() = others.files_of(pid)) open_[std::get<FileId>(id)] = file.fd;
    for (auto& copy : others.large_)
        if (is_watched(pid, copy.key)) large_.push_back(copy);
}

void KeptFiles::forget(HomePid pid) {
    if (of_.erase(pid)) forget_closed();
}

void KeptFiles::forget_closed() {
    std::erase_if(large_, [](auto& copy) { return copy.fd.expired(); });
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

// No file server is asked.
bool KeptFiles::has_removed(HomePid pid) const {
    constexpr uint64_t kBigBytes = 4 << 20;
    return std::ranges::any_of(files_of(pid), [](auto& file) {
        struct statx facts;
        return std::get<uint64_t>(file.first) >= kBigBytes &&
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
        file.second.watched = false;
        has_stale |= std::ranges::any_of(maps, [&](auto& e) { return e.shared && e.id() == std::get<FileId>(file.first); });
    }
    for (auto at = files.begin(); at != files.end();) {
        bool missed = !mapped.contains(std::get<FileId>(at->first)) && !is_on_its_way(at->second.handle);
        at = std::exchange(at->second.missed, missed) && missed ? files.erase(at) : std::next(at);
    }
    its->second.were_mapped = mapped.size();
    forget_closed();
    return has_stale ? std::optional(its->first) : std::nullopt;
}

std::string link_of_descriptor(int fd) {
    std::string path(PATH_MAX, '\0');
    auto n = readlink(fmt::format("/proc/self/fd/{}", fd).c_str(), path.data(), path.size());
    path.resize(n > 0 ? static_cast<size_t>(n) : 0);
    return path;
}

}  // namespace omx
