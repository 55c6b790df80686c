#include "supervisor/files/delegation/delegated_file.h"

#include <fcntl.h>
#include <sys/quota.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>

#include <algorithm>

#include "loader/os/local_files.h"
#include "supervisor/process/open_files/file_writers.h"

namespace omx {

using namespace delegation;

namespace {

// Beyond ZFS's records, what a file system calls its block is the size of a transfer.
uint64_t spare_bytes_for(const struct statvfs& system) {
    constexpr uint64_t kWindows = 4, kLargestBlockBytes = 128 << 10;
    return kWindows * (kWindowBytes / kBlockBytes) *
           std::clamp<uint64_t>(system.f_frsize, kBlockBytes, kLargestBlockBytes);
}

bool is_near_quota(int fd, int type, uint32_t id, uint64_t spare) {
    dqblk quota{};
    if (syscall(SYS_quotactl_fd, fd, QCMD(static_cast<unsigned>(Q_GETQUOTA), type), id, &quota) < 0) return false;
    auto is_near = [&](uint64_t blocks) { return blocks && blocks * QIF_DQBLKSIZE < quota.dqb_curspace + spare; };
    return is_near(quota.dqb_bsoftlimit) || is_near(quota.dqb_bhardlimit);
}

int error_of(long result) { return result < 0 ? errno : 0; }

}  // namespace

bool may_take_disk_space(uint32_t nr, const CallArgs& args) {
    if (nr == SYS_open || nr == SYS_openat) return args[nr == SYS_openat ? 2 : 1] & O_CREAT;
    constexpr std::array<uint32_t, 15> kCalls{SYS_write,    SYS_writev,    SYS_pwrite64,       SYS_pwritev,
                                              SYS_pwritev2, SYS_fallocate, SYS_sendfile,       SYS_splice,
                                              SYS_mkdir,    SYS_mkdirat,   SYS_symlink,        SYS_symlinkat,
                                              SYS_creat,    SYS_openat2,   SYS_copy_file_range};
    return std::ranges::count(kCalls, nr) > 0;
}

DelegatedFile::DelegatedFile(UniqueFd copy, const struct stat& file, Wishes wishes)
    : fd_(std::move(copy)),
      terms_{
          .device = file.st_dev, .inode = file.st_ino, .uid = file.st_uid, .gid = file.st_gid, .bytes = file.st_size},
      changed_(file.st_ctim) {
    int flags = fcntl(fd(), F_GETFL), access = flags & O_ACCMODE;
    if ((flags & (O_DIRECT | O_PATH)) || access == O_ACCMODE || fcntl(fd(), F_GETLEASE) != F_UNLCK) return;
    auto offset = lseek(fd(), 0, SEEK_CUR);
    terms_.is_read_only = access == O_RDONLY;
    terms_.appends = flags & O_APPEND;
    terms_.reads = wishes.reads && access != O_WRONLY;
    terms_.is_guarded = terms_.reads && wishes.guard && offset < file.st_size && will_show_changes(fd(), file);
    if (wishes.offset) terms_.offset = offset;
    if (!wishes.writes || terms_.is_read_only || (flags & O_DSYNC) || std::max(offset, file.st_size) > kMaxWriteOffset)
        return;
    // The node may have cached such a file although it has a writer, and would answer without the late writes.
    if (geteuid() != 0 && file.st_uid == 0 && is_installed(link_of_descriptor(fd()), file)) return;
    int seals = fcntl(fd(), F_GET_SEALS);
    terms_.writes = (seals < 0 || seals == F_SEAL_SEAL) && has_room();
}

bool DelegatedFile::is_unchanged() const {
    if (terms_.is_read_only && terms_.offset >= 0 && lseek(fd(), 0, SEEK_CUR) != terms_.offset) return false;
    struct stat now{};
    return !terms_.is_guarded || (fstat(fd(), &now) == 0 && now.st_size == terms_.bytes &&
                                  now.st_ctim.tv_sec == changed_.tv_sec && now.st_ctim.tv_nsec == changed_.tv_nsec);
}

bool DelegatedFile::has_room() const {
    struct statvfs system{};
    if (fstatvfs(fd(), &system) != 0 || (system.f_flag & ST_SYNCHRONOUS)) return false;
    auto spare = spare_bytes_for(system);
    return system.f_bavail * system.f_frsize >= spare && !is_near_quota(fd(), USRQUOTA, terms_.uid, spare) &&
           !is_near_quota(fd(), GRPQUOTA, terms_.gid, spare);
}

bool DelegatedFile::read(int64_t offset, size_t bytes, Bytes& data) const {
    data.resize(bytes);
    return bytes == 0 || pread(fd(), data.data(), bytes, offset) == std::ssize(data);
}

int DelegatedFile::apply(const Write& write) {
    terms_.is_guarded = false;
    for (auto rest = write.data; !rest.empty();) {
        auto bytes = write.offset == kAtFileOffset
                         ? ::write(fd(), rest.data(), rest.size())
                         : pwrite(fd(), rest.data(), rest.size(), write.offset + (rest.data() - write.data.data()));
        if (bytes <= 0) return bytes < 0 ? errno : EIO;
        rest = rest.subspan(static_cast<size_t>(bytes));
    }
    return 0;
}

int DelegatedFile::apply(const Seek& seek) {
    if (lseek(fd(), seek.distance, SEEK_CUR) < 0) return errno;
    if (terms_.is_read_only) terms_.offset += seek.distance;
    return 0;
}

// A file server reports its errors at the first close, which is this one.
int DelegatedFile::close() { return error_of(::close(fd_.release())); }

}  // namespace omx
