#include "loader/dump/common_files.h"
#include "loader/dump/guest_capture.h"
#include "loader/dump/held_files.h"
#include "loader/os/local_files.h"
#include "loader/os/process_locks.h"
#include "protocol/syscalls/remote_memory.h"
#include <algorithm>
#include <dirent.h>
#include <sys/mman.h>
#include <sys/stat.h>

namespace omx {
namespace {

constexpr std::string_view kDeleted = " (deleted)", kMemfd = "/memfd:";

bool is_deleted(const MapsEntry& e) { return e.path.ends_with(kDeleted); }

// As the process sees it, for `process.path()`.
std::string directory_of(const MapsEntry& e) { return "root" + e.path.substr(0, e.path.rfind('/') + 1); }

// glibc makes a named semaphore under another name, maps it, links it to its own and takes the first one away: the
// kernel calls it deleted.
std::vector<std::string> other_names(const ProcDir& process, const MapsEntry& e) {
    std::vector<std::string> names;
    if (e.path.starts_with(kMemfd)) return names;
    auto directory = directory_of(e);
    MountView mounts(HomeTid(process.pid().value));
    auto place = find_local_file(process.path() + "/" + directory, mounts);
    std::unique_ptr<DIR, int (*)(DIR*)> entries(opendir(fmt::format("/proc/self/fd/{}", place.get()).c_str()), closedir);
    while (auto entry = entries ? readdir(entries.get()) : nullptr)
        if (entry->d_ino == e.inode) names.push_back(directory + entry->d_name);
    return names;
}

// So that who has it open can be found by what stat says, which isn't what maps say on every file system.
bool is_known_to_stat(const ProcDir& process, const MapsEntry& e) {
    struct stat st;
    if (MountView mounts(HomeTid(process.pid().value)); !e.path.starts_with(kMemfd))
        return mounts.of_device(e.id().device).system.has_unique_inodes &&
               stat_local_file(process.path() + "/" + directory_of(e), st, mounts) && st.st_dev == e.id().device;
    UniqueFd memfd(memfd_create("", MFD_CLOEXEC));                  // one of huge pages is on another device
    return memfd && fstat(memfd.get(), &st) == 0 && st.st_dev == e.id().device;
}

}  // namespace

UniqueFd open_common_file(const ProcDir& process, const MapsEntry& e, int access, const FoundFile* found) {
    std::vector<std::string> names{"root" + e.path, fmt::format("map_files/{:x}-{:x}", e.start, e.end)};
    if (is_deleted(e))
        for (auto [id, number] : descriptors_by_file(HomeTid(process.pid().value)))
            if (id == e.id()) names.push_back(fmt::format("fd/{}", number));
    for (auto& name : names) name = process.path() + "/" + name;
    if (found) names.push_back(fmt::format("/proc/self/fd/{}", found->path->get()));
    MountView mounts(HomeTid(process.pid().value));
    for (auto& name : names)
        if (auto file = open_local_file(name, access, mounts); file && is_mapped_there(file.get(), e)) return file;
    if (!is_deleted(e)) return {};
    // Within its own directory the inode number tells a file.
    for (auto& name : other_names(process, e))
        if (auto file = open_local_file(process.path() + "/" + name, access, mounts); file && may_be_mapped_there(file.get(), e)) return file;
    return {};
}

std::optional<HomePid> Others::who_maps(const MapsEntry& e) {
    auto maps_it = [&](HomePid pid) {
        if (read_.insert(pid).second)
            for (auto& other : maps_of(pid))
                if (other.inode != 0) mapped_.emplace(other.id(), pid);
        return mapped_.contains(e.id());
    };
    if (!has_read_all_ && !mapped_.contains(e.id())) has_read_all_ = search_holders(maps_it) != HolderSearch::found;
    auto it = mapped_.find(e.id());
    return it == mapped_.end() ? std::nullopt : std::optional(it->second);
}

bool Others::have_no_part_in(const MapsEntry& e, const ProcDir& process, int file) {
    struct stat st;
    if (!is_deleted(e) || !is_known_to_stat(process, e)) return false;
    if (file >= 0 ? fstat(file, &st) < 0 || st.st_nlink > 0 : !other_names(process, e).empty()) return false;
    if (!open_) {
        std::multimap<FileId, int> open;
        auto outcome = search_holders([&](HomePid pid) {
            auto list = [pid] { return descriptors_by_file(HomeTid(pid.value)); };
            if (auto its = pid.value == getpid() ? std::nullopt : find_unless_locked(HomeTid(pid.value), list)) open.merge(*its);
            return false;
        });
        if (outcome == HolderSearch::incomplete) return false;
        open_ = std::move(open);
    }
    return !open_->contains(e.id()) && !who_maps(e);
}

const std::string& Others::obstacle_to(const MappedFileId& id, const std::function<std::string()>& find) {
    auto [obstacle, is_new] = obstacles_.try_emplace(id);
    if (is_new) obstacle->second = find();
    return obstacle->second;
}

bool can_be_remote(const MapsEntry& e) {
    bool is_device = e.path.starts_with("/dev/") && !e.path.starts_with("/dev/shm/") && !is_shared_anonymous(e);
    bool is_memory = e.path.starts_with('/') && !is_device && !e.path.starts_with("/sys/") && !e.path.starts_with("/[") && !is_segment(e);
    return is_memory && !(e.prot & PROT_EXEC) && e.end - e.start <= remote_memory::kMaxBytes;
}

void drop_separable(SharedMappings& all, const std::function<bool(HomePid)>& is_kept) {
    std::set<FileId> tying;
    for (auto& [pid, mappings] : all) {
        bool all_tie = is_kept(pid) || mappings.size() > remote_memory::kMaxMappings;
        for (auto& m : mappings)
            if (all_tie || !m.may_be_remote) tying.insert(m.id);
    }
    for (auto& [pid, mappings] : all) std::erase_if(mappings, [&](auto& m) { return !tying.contains(m.id); });
}

std::vector<SharedMapping> shared_among(const std::vector<MapsEntry>& maps) {
    std::vector<SharedMapping> shared;
    for (auto& e : maps)
        if (e.shared && e.inode != 0) shared.push_back({e.id(), (e.prot & PROT_WRITE) || is_shared_anonymous(e), is_deleted(e), can_be_remote(e)});
    return shared;
}

SharedMappings shared_mappings_of(const std::vector<HomePid>& pids) {
    SharedMappings all;
    for (auto pid : pids)
        if (auto shared = shared_among(maps_of(pid)); !shared.empty()) all[pid] = std::move(shared);
    return all;
}

std::vector<HomePid> who_travels_with(HomePid first, SharedMappings& among) {
    std::vector<HomePid> all{first};
    std::vector<std::vector<SharedMapping>> shared;
    auto take = [&](auto it) { shared.push_back(std::move(it->second)), among.erase(it); };
    if (auto its = among.find(first); its != among.end()) take(its);
    for (size_t i = 0; i < shared.size(); i++)
        for (auto it = among.begin(); it != among.end();) {
            auto other = it++;
            auto parts = [&](auto& m) {
                return std::ranges::any_of(shared[i], [&](auto& mine) { return m.parts(mine); });
            };
            if (std::ranges::none_of(other->second, parts)) continue;
            all.push_back(other->first);
            take(other);
        }
    return all;
}

}  // namespace omx
