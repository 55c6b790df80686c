#include "supervisor/base/os/silent_read.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <cstring>
#include <ctime>
#include <utility>

#include "loader/image/image_check.h"
#include "supervisor/base/os/bus_guard.h"

namespace omx {

std::optional<int> flags_if_mapping_is_an_access(int fd) {
    constexpr time_t kNearlyADaySeconds = 24 * 3600 - 60;
    int flags = fcntl(fd, F_GETFL);
    struct stat file;
    struct statvfs mount;
    if (flags < 0 || (flags & O_NOATIME) || fstat(fd, &file) < 0 || fstatvfs(fd, &mount) < 0) return std::nullopt;
    auto read_since = [&](const timespec& t) {
        return std::pair(file.st_atim.tv_sec, file.st_atim.tv_nsec) > std::pair(t.tv_sec, t.tv_nsec);
    };
    bool is_fresh = read_since(file.st_mtim) && read_since(file.st_ctim) &&
                    time(nullptr) - file.st_atim.tv_sec < kNearlyADaySeconds;
    if ((mount.f_flag & ST_NOATIME) || ((mount.f_flag & ST_RELATIME) && is_fresh)) return std::nullopt;
    return flags;
}

MappedPiece::MappedPiece(int fd, uint64_t offset, size_t bytes) {
    struct stat file;
    if (bytes == 0 || fstat(fd, &file) < 0) return;
    auto size = static_cast<uint64_t>(file.st_size);
    if (offset > size || bytes > size - offset) return;
    size_t lead = offset % kPage;
    auto flags = flags_if_mapping_is_an_access(fd);
    if (flags) fcntl(fd, F_SETFL, *flags | O_NOATIME);
    pages_ = UniqueMapping(lead + bytes, PROT_READ, MAP_PRIVATE, fd, offset - lead);
    if (flags) fcntl(fd, F_SETFL, fcntl(fd, F_GETFL) & ~O_NOATIME);
    if (!pages_) return;
    pages_.advise(MADV_SEQUENTIAL);  // a cold file is read ahead as it would be for pread
    bytes_ = View(pages_.data() + lead, bytes);
}

ssize_t read_silently(int fd, uint64_t offset, View mapped, Bytes& to) {
    if (to.empty()) return 0;
    if (mapped.size() >= to.size() && touch_mapped([&] { std::memcpy(to.data(), mapped.data(), to.size()); }))
        return static_cast<ssize_t>(to.size());
    return pread(fd, to.data(), to.size(), static_cast<off_t>(offset));
}

}  // namespace omx
