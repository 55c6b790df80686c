// Probes of the calls on files and descriptors.
#pragma once
#include <linux/fiemap.h>
#include <linux/fs.h>
#include <net/if.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/xattr.h>

#include <csignal>

#include "tests/call_table/call_numbers.h"
#include "tests/call_table/fixtures.h"

namespace omx::test {

inline int directory_with_names() {
    mkdir("names", 0700);
    for (const char* name : {"names/a", "names/eight_ch", "names/twelve_chars"}) close(creat(name, 0600));
    return open("names", O_RDONLY | O_DIRECTORY);
}

inline void lists(Attempt& t, int directory) {
    t.varying();
    t.call(directory, t.out(2048), 2048);
}

inline const char* link_to_file() {
    std::ignore = symlink("file", "link");
    return "link";
}

inline int file_with_attribute() {
    const int fd = data_file();
    fsetxattr(fd, "user.a", kData.data(), kData.size(), 0);
    return fd;
}

inline const char* path_with_attribute() {
    file_with_attribute();
    return "file";
}

inline int full_socket_that_is_drained(Attempt& t) {
    const auto ends = socket_ends();
    std::array<char, 4096> block{};
    while (send(ends.ours, block.data(), block.size(), MSG_DONTWAIT) > 0) {
    }
    t.waits_for([ends, block] mutable {
        while (recv(ends.theirs, block.data(), block.size(), MSG_DONTWAIT) > 0) {
        }
    });
    return ends.ours;
}

template <unsigned room, int flags>
void asks_for_handle(Attempt& t) {
    t.varying();
    auto* handle = t.out<unsigned>(2 + MAX_HANDLE_SZ / sizeof(unsigned));
    *handle = room;
    if (room == 0) t.expecting(EOVERFLOW);
    t.call(AT_FDCWD, "/dev/shm", handle, t.out(8), flags);
}

// This is a struct mnt_id_req or ns_id_req.
inline void* request(Attempt& t, uint64_t id, uint64_t parameter) {
    return t.in(std::array<uint64_t, 4>{32, id, parameter, 0});
}

inline uint64_t unique_id_of_root() {
    constexpr unsigned kUniqueMountId = 0x4000;
    struct statx facts{};
    statx(AT_FDCWD, "/", 0, kUniqueMountId, &facts);
    return facts.stx_mnt_id;
}

template <unsigned request, size_t bytes>
void asks_terminal(Attempt& t) {
    t.call(open("/dev/ptmx", O_RDWR | O_NOCTTY), request, t.out(bytes));
}

// The buffer is not compared.
inline char* huge_buffer(Attempt& t, size_t bytes) {
    void* buffer = mmap(nullptr, bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    t.cleans_up_with([=] { munmap(buffer, bytes); });
    return static_cast<char*>(buffer);
}

inline void reads_as_much_as_a_frame_holds(Attempt& t) {
    constexpr size_t kVectors = 63, kBytes = 1 << 20;
    auto* vectors = t.out<iovec>(kVectors);
    std::fill_n(vectors, kVectors, iovec{.iov_base = huge_buffer(t, kBytes), .iov_len = kBytes});
    t.call(open("/dev/zero", O_RDONLY), vectors, kVectors, 0, 0);
}

// A SIGXFSZ would show as a write to the small buffer.
inline void writes_beyond_the_size_limit(Attempt& t) {
    constexpr size_t kBytes = 70 << 20;
    static char* mark = nullptr;
    mark = t.out(1);
    signal(SIGXFSZ, [](int) { *mark = 0; });
    rlimit before{};
    getrlimit(RLIMIT_FSIZE, &before);
    t.cleans_up_with([before] { setrlimit(RLIMIT_FSIZE, &before); });
    const rlimit lower{.rlim_cur = 4 << 20, .rlim_max = before.rlim_max};
    setrlimit(RLIMIT_FSIZE, &lower);
    t.call(data_file(), huge_buffer(t, kBytes), kBytes);
}

inline constexpr Probe file_probes[] = {
    {SYS_read, "a file", [](Attempt& t) { t.call(data_file(), t.out(kRoom), kRoom); }},
    {SYS_read, "a cached file", [](Attempt& t) { t.call(open("/etc/passwd", O_RDONLY), t.out(kRoom), 5); }},
    {SYS_read, "a socket", [](Attempt& t) { t.call(awaited(t, socket_ends()), t.out(kRoom), kRoom); }},
    {SYS_pread64, "", [](Attempt& t) { t.call(data_file(), t.out(kRoom), kRoom, 3); }},
    {SYS_readv, "", [](Attempt& t) { t.call(awaited(t, socket_ends()), three_buffers(t), 3); }},
    {SYS_preadv, "", [](Attempt& t) { t.call(data_file(), three_buffers(t), 3, 1, 0); }},
    {SYS_preadv2, "", [](Attempt& t) { t.call(awaited(t, socket_ends()), three_buffers(t), 3, -1, -1, 0); }},
    {SYS_write, "",
     [](Attempt& t) { t.call(full_socket_that_is_drained(t), t.out(kRoom, BufferUse::read_late), kRoom); }},
    {SYS_write, "beyond RLIMIT_FSIZE", writes_beyond_the_size_limit},
    {SYS_preadv, "63 MiB", reads_as_much_as_a_frame_holds},
    {SYS_writev, "", [](Attempt& t) { t.call(data_file(), three_buffers(t), 3); }},
    {SYS_stat, "", fills_for_path<144>},
    {SYS_lstat, "", fills_for_path<144>},
    {SYS_fstat, "", fills_for_file<144>},
    {SYS_newfstatat, "", [](Attempt& t) { t.varying().call(AT_FDCWD, "/usr", t.out(144), 0); }},
    {SYS_statx, "", [](Attempt& t) { t.varying().call(AT_FDCWD, "/usr", 0, STATX_BASIC_STATS, t.out(256)); }},
    {SYS_statx, "for one field",
     [](Attempt& t) { t.varying().call(data_file(), "", AT_EMPTY_PATH, STATX_SIZE, t.out(256)); }},
    {SYS_statfs, "", fills_for_path<120>},
    {SYS_fstatfs, "", fills_for_file<120>},
    {SYS_ustat, "",
     [](Attempt& t) {
         struct stat facts{};
         stat("/dev/shm", &facts);
         t.varying().call(facts.st_dev, t.out(32));
     }},
    {SYS_pipe, "", fills_last<8>},
    {SYS_pipe2, "", [](Attempt& t) { t.call(t.out(8), O_CLOEXEC); }},
    {SYS_sendfile, "", [](Attempt& t) { t.call(full_socket_that_is_drained(t), data_file(), t.in(off_t{1}), 5); }},
    {SYS_splice, "", [](Attempt& t) { t.call(awaited(t, pipe_ends()), 0, data_file(), t.in(off_t{1}), 5, 0); }},
    {SYS_copy_file_range, "",
     [](Attempt& t) { t.call(data_file(), t.in(off_t{1}), creat("copy", 0600), t.in(off_t{2}), 5, 0); }},
    {SYS_getdents, "", [](Attempt& t) { lists(t, directory_with_names()); }},
    {SYS_getdents64, "", [](Attempt& t) { lists(t, directory_with_names()); }},
    {SYS_getdents64, "a cached directory", [](Attempt& t) { lists(t, open("/usr", O_RDONLY | O_DIRECTORY)); }},
    {SYS_getdents64, "a negative count",
     [](Attempt& t) { t.expecting(EINVAL).call(directory_with_names(), t.out(2048), 1U << 31); }},
    {SYS_getcwd, "", [](Attempt& t) { t.call(t.out(1024), 1024); }},
    {SYS_getcwd, "without room", [](Attempt& t) { t.expecting(ERANGE).call(t.out(2), 2); }},
    {SYS_readlink, "", [](Attempt& t) { t.call(link_to_file(), t.out(kRoom), kRoom); }},
    {SYS_readlinkat, "", [](Attempt& t) { t.call(AT_FDCWD, link_to_file(), t.out(kRoom), 2); }},
    {SYS_getxattr, "", [](Attempt& t) { t.call(path_with_attribute(), "user.a", t.out(kRoom), kRoom); }},
    {SYS_lgetxattr, "for the size", [](Attempt& t) { t.call(path_with_attribute(), "user.a", t.out(kRoom), 0); }},
    {SYS_fgetxattr, "without room",
     [](Attempt& t) { t.expecting(ERANGE).call(file_with_attribute(), "user.a", t.out(4), 4); }},
    {kGetxattrat, "",
     [](Attempt& t) {
         const std::array<uint64_t, 2> arguments{std::bit_cast<uint64_t>(t.out(kRoom)), kRoom};
         t.call(AT_FDCWD, path_with_attribute(), 0, "user.a", t.in(arguments), sizeof arguments);
     }},
    {SYS_listxattr, "", [](Attempt& t) { t.call(path_with_attribute(), t.out(256), 256); }},
    {SYS_llistxattr, "for the size", [](Attempt& t) { t.call(path_with_attribute(), t.out(256), 0); }},
    {SYS_flistxattr, "", [](Attempt& t) { t.call(file_with_attribute(), t.out(256), 256); }},
    {kListxattrat, "", [](Attempt& t) { t.call(AT_FDCWD, path_with_attribute(), 0, t.out(256), 256); }},
    {kFileGetattr, "", [](Attempt& t) { t.varying().call(AT_FDCWD, path_with_attribute(), t.out(kRoom), kRoom, 0); }},
    {SYS_name_to_handle_at, "", asks_for_handle<MAX_HANDLE_SZ, 0>},
    {SYS_name_to_handle_at, "for the size", asks_for_handle<0, 0>},
    {kCachestat, "", [](Attempt& t) { t.varying().call(data_file(), t.in(std::array<uint64_t, 2>{}), t.out(40), 0); }},
    {kStatmount, "", [](Attempt& t) { t.varying().call(request(t, unique_id_of_root(), 0x33), t.out(1024), 1024, 0); }},
    {kListmount, "", [](Attempt& t) { t.varying().call(request(t, UINT64_MAX, 0), t.out<uint64_t>(4), 1, 0); }},
    {kListns, "", [](Attempt& t) { t.varying().call(request(t, 0, 0), t.out<uint64_t>(4), 1, 0); }},
    {SYS_lookup_dcookie, "", [](Attempt& t) { t.call(0, t.out(kRoom), kRoom); }},
    {SYS_sysfs, "", [](Attempt& t) { t.call(2, 0, t.out(256)); }},
    {SYS_quotactl, "", [](Attempt& t) { t.expecting(ENOTBLK).call(0x800007U << 8, "/dev/null", 0, t.out(72)); }},
    {kQuotactlFd, "", [](Attempt& t) { t.expecting(EBADF).call(-1, 0x800007U << 8, 0, t.out(72)); }},
    {SYS_fsconfig, "", [](Attempt& t) { t.expecting(EINVAL).call(data_file(), 2, "key", t.out(kRoom), kRoom); }},
    {SYS_fcntl, "F_GETLK",
     [](Attempt& t) {
         auto* lock = t.out<struct flock>();
         lock->l_type = F_WRLCK;
         lock->l_whence = SEEK_SET;
         lock->l_start = 0;
         lock->l_len = 1;
         t.call(data_file(), F_GETLK, lock);
     }},
    {SYS_fcntl, "F_GETOWN_EX", [](Attempt& t) { t.call(data_file(), F_GETOWN_EX, t.out(8)); }},
    {SYS_ioctl, "TCGETS", asks_terminal<TCGETS, 60>},
    {SYS_ioctl, "TCGETA", asks_terminal<TCGETA, 20>},
    {SYS_ioctl, "TIOCGWINSZ", asks_terminal<TIOCGWINSZ, 8>},
    {SYS_ioctl, "TCGETS of a file", [](Attempt& t) { t.expecting(ENOTTY).call(data_file(), TCGETS, t.out(60)); }},
    {SYS_ioctl, "FIONREAD", [](Attempt& t) { t.call(data_file(), FIONREAD, t.out(8)); }},
    {SYS_ioctl, "FS_IOC_FIEMAP",
     [](Attempt& t) {
         auto* map = reinterpret_cast<fiemap*>(t.out(sizeof(fiemap) + 2 * sizeof(fiemap_extent)));
         map->fm_start = 0;
         map->fm_length = 100;
         map->fm_flags = FIEMAP_FLAG_SYNC;
         map->fm_extent_count = 2;
         t.varying().call(data_file(), FS_IOC_FIEMAP, map);
     }},
    {SYS_ioctl, "SIOCGIFMTU",
     [](Attempt& t) {
         auto* interface = t.out<ifreq>();
         std::ranges::copy("lo", interface->ifr_name);
         t.call(inet_ends(SOCK_DGRAM).ours, SIOCGIFMTU, interface);
     }},
    {SYS_ioctl, "SIOCGIFCONF",
     [](Attempt& t) {
         auto* list = t.out<ifconf>();
         list->ifc_len = sizeof(ifreq) + 8;
         list->ifc_req = t.out<ifreq>(2);
         t.call(inet_ends(SOCK_DGRAM).ours, SIOCGIFCONF, list);
     }},
};

}  // namespace omx::test
