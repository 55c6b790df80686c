#include "loader/dump/mapped_files.h"
#include "loader/image/image_check.h"
#include "loader/os/access_time.h"
#include "loader/os/local_files.h"
#include <fcntl.h>
#include <fstream>
#include <sstream>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>

namespace omx {
namespace {

// On btrfs and overlay file systems stat and maps name different devices (and inodes) for one file. Then map a page
// of it ourselves and compare what our own maps say: the same kernel code wrote both.
bool maps_like(int fd, const MapsEntry& e) {
    void* page = ::mmap(nullptr, kPage, PROT_READ, MAP_PRIVATE, fd, 0);
    if (page == MAP_FAILED) return false;
    std::ostringstream text;
    text << std::ifstream("/proc/self/maps").rdbuf();
    ::munmap(page, kPage);
    auto own = parse_maps(text.str());
    if (!own) return false;
    for (const auto& o : *own)
        if (o.start <= reinterpret_cast<uint64_t>(page) && reinterpret_cast<uint64_t>(page) < o.end)
            return o.inode == e.inode && o.dev_major == e.dev_major && o.dev_minor == e.dev_minor;
    return false;
}

bool stats_like(int fd, const MapsEntry& e) {
    struct stat s;
    return ::fstat(fd, &s) == 0 && S_ISREG(s.st_mode) && s.st_ino == e.inode && major(s.st_dev) == e.dev_major &&
           minor(s.st_dev) == e.dev_minor;
}

bool is_regular(int fd) {
    struct stat s;
    return ::fstat(fd, &s) == 0 && S_ISREG(s.st_mode);
}

}  // namespace

bool is_mapped_there(int fd, const MapsEntry& e) { return stats_like(fd, e) || (is_regular(fd) && maps_like(fd, e)); }

// Three ways to one inode: by its path (in the process's own root), the program by its link even if it was deleted or
// replaced, and the kernel's link per mapping, which finds every file but is only for the privileged.
std::vector<std::string> ways_to_mapped_file(const MapsEntry& e) {
    return {"root" + e.path, "exe", fmt::format("map_files/{:x}-{:x}", e.start, e.end)};
}

const FoundFile* MappedFiles::found(const MapsEntry& e) const {
    auto file = found_.find(e.id());
    return file == found_.end() ? nullptr : &file->second;
}

bool MappedFiles::is_served(const MapsEntry& e) {
    return found(e) ? found(e)->is_served : e.path.starts_with('/') && mounts_.of_device(e.id().device).is_served;
}

UniqueFd MappedFiles::open(const MapsEntry& e) {
    auto ways = ways_to_mapped_file(e);
    for (auto& way : ways) way = process_.path() + "/" + way;
    if (found(e)) ways = {fmt::format("/proc/self/fd/{}", found(e)->path->get())};
    std::vector<UniqueFd> others;
    for (const auto& way : ways) {
        auto fd = open_local_file(way, O_RDONLY, mounts_);
        if (!fd) continue;
        keep_access_time(fd.get());
        if (stats_like(fd.get(), e)) return fd;
        others.push_back(std::move(fd));
    }
    for (auto& fd : others)
        if (is_regular(fd.get()) && maps_like(fd.get(), e)) return std::move(fd);
    return {};
}

Result<MappedFiles::Use> MappedFiles::use(const MapsEntry& e) {
    auto [at, is_new] = known_.try_emplace({makedev(e.dev_major, e.dev_minor), e.inode});
    Known& known = at->second;
    if (!is_new) return known.use;
    UniqueFd fd;
    if (is_served(e)) {
        // Its pages cannot travel as memory, because reading them would wait for the server.
        if (found(e)) fd.reset(::fcntl(found(e)->path->get(), F_DUPFD_CLOEXEC, 0));
        if (!fd) return known_.erase(at), fail(fmt::format("it maps {}, which its file server has not opened for omxsup", e.path));
    } else {
        fd = originals_.behind(e);
        if (!fd) fd = open(e);
        if (!fd) return known.use;
        known.fd.reset(::fcntl(fd.get(), F_DUPFD_CLOEXEC, 0));      // the registrar keeps the other; ours compares pages
        if (!known.fd) return fail_errno(e.path);
    }
    auto key = registrar_(std::move(fd), e.path);
    if (!key) return std::unexpected(key.error());
    keys_.push_back(*key);
    known.use = {static_cast<int32_t>(keys_.size() - 1), known.fd.get()};
    return known.use;
}

}  // namespace omx
