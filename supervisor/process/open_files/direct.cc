#include "supervisor/process/open_files/direct.h"

#include <fcntl.h>
#include <limits.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/uio.h>
#include <unistd.h>

#include <fstream>

#include "loader/os/mount_kinds.h"
#include "loader/procfs/proc_files.h"
#include "supervisor/process/open_files/container_procfs.h"

namespace omx {

namespace {

constexpr int kNoWait = 0x00000008;    // RWF_NOWAIT, 4.14
constexpr int kNoSignal = 0x00000100;  // RWF_NOSIGNAL, 6.18: EPIPE without SIGPIPE

// Who it is, what it may and by which label, how big its files may get, and how urgent its reads and writes are. In a
// namespace of its own files tell it of other owners, and some in /proc/sys of other things; and from another root it finds others.
std::string rights_of(HomePid pid) {
    constexpr int kIoprioOfThread = 1;     // IOPRIO_WHO_PROCESS
    auto all = fmt::format("{}\n", syscall(SYS_ioprio_get, kIoprioOfThread, pid.value));
    for (auto place : {"ns/user", "ns/uts", "ns/ipc", "ns/net", "ns/mnt", "root"}) {
        struct stat its{};
        cached_stat(fmt::format("/proc/{}/{}", pid.value, place), its);
        all += fmt::format("{} {}\n", its.st_dev, its.st_ino);
    }
    // The label that a security module has for it; an error where there is none.
    if (auto process = ProcDir::open(pid)) all += process->read_text("attr/current").value_or("") + '\n';
    for (auto name : {"status", "limits"}) {
        std::ifstream file(fmt::format("/proc/{}/{}", pid.value, name));
        for (std::string line; std::getline(file, line);)
            for (auto field : {"Uid:", "Gid:", "Groups:", "CapEff:", "Max file size"})
                if (line.starts_with(field)) all += line + '\n';
    }
    return all;
}

int64_t call(uint32_t nr, int fd, const CallArgs& a) {
    auto result = syscall(nr, fd, a[1], a[2], a[3], a[4], a[5]);
    return result < 0 ? -errno : result;
}

// What was not asked for in order to avoid waiting must not be told the guest.
std::optional<int64_t> unless_odd(int64_t result) {
    switch (result) {
        case -EAGAIN:
        case -EPIPE:
        case -EINTR:
        case -EOPNOTSUPP:
        case -EFBIG:
        case -EINVAL:
            return std::nullopt;
        default:
            return result;
    }
}

std::optional<int64_t> pipe_transfer(const HomeCall& c, int fd) {
    iovec one{reinterpret_cast<void*>(c.deputy[1]), c.deputy[2]};
    ssize_t n;
    if (c.nr == SYS_read)
        n = preadv2(fd, &one, 1, -1, kNoWait);
    else if (c.nr == SYS_write && c.deputy[2] <= PIPE_BUF)
        n = pwritev2(fd, &one, 1, -1, kNoWait | kNoSignal);  // all or nothing
    else
        return std::nullopt;
    return unless_odd(n < 0 ? -errno : n);
}

}  // namespace

bool may_run_calls_directly() {
    rlimit file_size{};
    return getrlimit(RLIMIT_FSIZE, &file_size) == 0 && file_size.rlim_cur == RLIM_INFINITY;
}

void OwnArena::reset() {
    used_ = 0;
    unusual = false;
    more_.clear();
}

Arena::Piece OwnArena::allocate(size_t bytes, size_t alignment) {
    size_t at = (used_ + alignment - 1) / alignment * alignment;
    if (kept_ && at + bytes <= kKept) {
        used_ = at + bytes;
        return {kept_.data() + at, DeputyAddr(reinterpret_cast<uint64_t>(kept_.data() + at))};
    }
    auto* more = more_.emplace_back(UniqueMapping::anonymous(bytes)).data();
    unusual |= !more;
    return {more, DeputyAddr(reinterpret_cast<uint64_t>(more))};
}

bool has_our_rights(HomePid pid) {
    static const auto ours = rights_of(HomePid(getpid()));
    return rights_of(pid) == ours;
}

bool may_run_directly(uint32_t nr, const CallArgs& args) {
    switch (nr) {
        case SYS_fcntl:
            return args[1] == F_GETFL || args[1] == F_SETFL;             // they are the open file's, which both have
        case SYS_read:
        case SYS_write:
        case SYS_pread64:
        case SYS_pwrite64:
        case SYS_readv:
        case SYS_writev:
        case SYS_preadv:
        case SYS_preadv2:
        case SYS_pwritev:
        case SYS_lseek:
        case SYS_fstat:
            return true;
        default:
            return false;
    }
}

DescriptorKind kind_of(int fd) {
    struct stat st;
    if (!cached_stat(fd, st)) return DescriptorKind::other;  // O_PATH and the like: the kernel's words, from the deputy
    if (S_ISREG(st.st_mode)) return is_in_proc(fd, st) ? DescriptorKind::proc : DescriptorKind::regular;
    // A write to a FIFO changes its times, and a device may be asked for its attributes.
    if (has_seen_file_servers() && MountView().of_descriptor(fd).is_served) return DescriptorKind::other;
    if (S_ISFIFO(st.st_mode)) return DescriptorKind::pipe;
    bool harmless = S_ISCHR(st.st_mode) && major(st.st_rdev) == 1 && (minor(st.st_rdev) == 3 || minor(st.st_rdev) == 5);
    return harmless ? DescriptorKind::harmless_device : DescriptorKind::other;  // null and zero
}

std::optional<int64_t> run_directly(const HomeCall& c, int fd, DescriptorKind kind) {
    switch (kind) {
        case DescriptorKind::regular:
        case DescriptorKind::proc:
        case DescriptorKind::harmless_device: {
            auto result = call(c.nr, fd, c.deputy);
            return c.nr == SYS_lseek || result >= 0 ? std::optional(result) : unless_odd(result);
        }
        case DescriptorKind::pipe:
            return pipe_transfer(c, fd);
        case DescriptorKind::other:
            return std::nullopt;
    }
    return std::nullopt;
}

}  // namespace omx
