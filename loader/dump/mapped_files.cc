#include "loader/dump/mapped_files.h"
#include "loader/dump/common_files.h"
#include "loader/os/access_time.h"
#include "loader/os/local_files.h"
#include <fcntl.h>
#include <sys/mman.h>

namespace omx {

// Three ways to one inode: by its path (in the process's own root), the program by its link even if it was deleted or
// replaced, and the kernel's link per mapping, which finds every file but is only for the privileged.
std::vector<std::string> ways_to_mapped_file(const MapsEntry& e) {
    return {"root" + e.path, "exe", fmt::format("map_files/{:x}-{:x}", e.start, e.end)};
}

const FoundFile* MappedFiles::found(const MapsEntry& e) {
    auto file = found_.find(id_of(e));
    return file == found_.end() ? nullptr : &file->second;
}

bool MappedFiles::is_served(const MapsEntry& e) {
    return found(e) ? found(e)->is_served : e.path.starts_with('/') && mounts_.of_device(e.id().device).is_served;
}

UniqueFd MappedFiles::open(const MapsEntry& e) {
    auto ways = ways_to_mapped_file(e);
    for (auto& way : ways) way = process_.path() + "/" + way;
    if (found(e)) ways = {fmt::format("/proc/self/fd/{}", found(e)->path->get())};
    for (const auto& way : ways) {
        auto fd = open_local_file(way, O_RDONLY, mounts_);
        if (!fd) continue;
        keep_access_time(fd.get());
        if (is_mapped_there(fd.get(), e)) return fd;
    }
    // A descriptor may still lead to a deleted file, which can then change.
    return open_common_file(process_, e, O_RDONLY);
}

// As memory, the mapping would show zeroes after MADV_DONTNEED. The copy ends where the file does.
Result<MappedFiles::Use> MappedFiles::use_copy_of(const MapsEntry& e) {
    UniqueFd memory(::open((process_.path() + "/mem").c_str(), O_RDONLY | O_CLOEXEC));
    UniqueFd copy(memfd_create("omxsup-copy", MFD_CLOEXEC));
    if (!memory || !copy) return fail_errno(e.path);
    Bytes piece(256 << 10);
    for (uint64_t at = e.start; at < e.end;) {
        auto bytes = pread(memory.get(), piece.data(), std::min<uint64_t>(piece.size(), e.end - at), static_cast<off_t>(at));
        if (bytes <= 0) break;
        if (write(copy.get(), piece.data(), static_cast<size_t>(bytes)) != bytes) return fail_errno(e.path);
        at += static_cast<uint64_t>(bytes);
    }
    UniqueFd reader(::open(fmt::format("/proc/self/fd/{}", copy.get()).c_str(), O_RDONLY | O_CLOEXEC));
    if (!reader) return fail_errno(e.path);
    copy.reset();
    auto key = OMX_VALUE(registrar_(std::move(reader), e.path));
    keys_.push_back(key);
    return Use{static_cast<int32_t>(keys_.size() - 1)};
}

Result<MappedFiles::Use> MappedFiles::use(const MapsEntry& e) {
    auto [at, is_new] = known_.try_emplace(id_of(e));
    if (!is_new) return at->second;
    UniqueFd fd;
    if (is_served(e)) {
        // Its pages cannot travel as memory, because reading them would wait for the server.
        if (found(e)) fd.reset(::fcntl(found(e)->path->get(), F_DUPFD_CLOEXEC, 0));
        if (!fd) return known_.erase(at), fail(fmt::format("it maps {}, which its file server has not opened for omxsup", e.path));
    } else {
        fd = originals_.behind(e);
        if (!fd) fd = open(e);
        if (!fd) return at->second;
    }
    auto key = OMX_VALUE(registrar_(std::move(fd), e.path));
    keys_.push_back(key);
    at->second = {static_cast<int32_t>(keys_.size() - 1)};
    return at->second;
}

}  // namespace omx
