#include "protocol/base/file_systems.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <linux/major.h>
#include <sys/sysmacros.h>
#include <sys/vfs.h>

#include <algorithm>
#include <array>

namespace omx {
namespace {

using Storage = FileSystem::Place;
using Stamps = FileSystem::Stamps;
using Leases = FileSystem::Leases;

constexpr FileSystem kDisk{.place = Storage::local,
                           .stamps = Stamps::stores,
                           .leases = Leases::all_writers,
                           .notifies = true,
                           .has_stable_offsets = true,
                           .has_one_page_cache = true,
                           .has_unique_inodes = true};
constexpr FileSystem kBtrfs = [] {
    auto btrfs = kDisk;
    btrfs.has_unique_inodes = false;
    return btrfs;
}();
constexpr FileSystem kTmpfs{.place = Storage::local,
                            .stamps = Stamps::writes,
                            .leases = Leases::all_writers,
                            .notifies = true,
                            .has_one_page_cache = true,
                            .has_unique_inodes = true};
constexpr FileSystem kOverlay{.place = Storage::local,
                              .stamps = Stamps::stores,
                              .leases = Leases::descriptors,
                              .notifies = true,
                              .copies_up = true,
                              .has_one_page_cache = true};
constexpr FileSystem kImage{.place = Storage::local,
                            .stamps = Stamps::immutable,
                            .leases = Leases::all_writers,
                            .notifies = true,
                            .has_stable_offsets = true,
                            .has_unique_inodes = true};
// A rollback or a receive changes a mounted ZFS dataset without an event.
constexpr FileSystem kOtherDisk{.place = Storage::local, .stamps = Stamps::stores, .leases = Leases::all_writers};
constexpr FileSystem kOnlyLocal{.place = Storage::local};
// Its daemon changes it by ordinary calls. It is not local, because a lookup may wait for that daemon.
constexpr FileSystem kAutofs{.notifies = true};
constexpr FileSystem kNetwork{.place = Storage::network, .stamps = Stamps::on_server};

struct FileSystemRow {
    std::string_view name;
    long type = 0;
    FileSystem guarantees;
};

constexpr auto kFileSystems = std::to_array<FileSystemRow>({
    {"ext4", EXT4_SUPER_MAGIC, kDisk},
    {"ext3", EXT4_SUPER_MAGIC, kDisk},
    {"ext2", EXT4_SUPER_MAGIC, kDisk},
    {"xfs", XFS_SUPER_MAGIC, kDisk},
    {"btrfs", BTRFS_SUPER_MAGIC, kBtrfs},
    {"f2fs", F2FS_SUPER_MAGIC, kDisk},
    {"tmpfs", TMPFS_MAGIC, kTmpfs},
    {"overlay", OVERLAYFS_SUPER_MAGIC, kOverlay},
    {"squashfs", SQUASHFS_MAGIC, kImage},
    {"erofs", EROFS_SUPER_MAGIC_V1, kImage},
    {"zfs", 0x2fc12fc1, kOtherDisk},
    {"bcachefs", 0xca451a4e, kOnlyLocal},
    {"jfs", 0x3153464a, kOnlyLocal},
    {"ramfs", RAMFS_MAGIC, kOnlyLocal},
    {"ecryptfs", ECRYPTFS_SUPER_MAGIC, kOnlyLocal},
    {"autofs", AUTOFS_SUPER_MAGIC, kAutofs},
    {"nfs", NFS_SUPER_MAGIC, kNetwork},
    {"nfs4", NFS_SUPER_MAGIC, kNetwork},
    {"ceph", CEPH_SUPER_MAGIC, kNetwork},
    {"cifs", CIFS_SUPER_MAGIC, kNetwork},
    {"smb3", SMB2_SUPER_MAGIC, kNetwork},
    {"lustre", 0x0bd00bd0, kNetwork},
    {"gpfs", 0x47504653, kNetwork},
    {"beegfs", 0x19830326, kNetwork},
});

FileSystem find_file_system(const auto& value, auto column) {
    const auto* row = std::ranges::find(kFileSystems, value, column);
    return row == kFileSystems.end() ? FileSystem() : row->guarantees;
}

// A container's root may be an image or an overlay, whose device number the next one gets again.
bool is_system_disk(dev_t device) {
    static const dev_t root = [] {
        struct statx facts{};
        statx(AT_FDCWD, "/", AT_STATX_DONT_SYNC, 0, &facts);
        return makedev(facts.stx_dev_major, facts.stx_dev_minor);
    }();
    return device == root && major(device) != UNNAMED_MAJOR && major(device) != LOOP_MAJOR;
}

}  // namespace

FileSystem file_system_of_type(long type) { return find_file_system(type, &FileSystemRow::type); }

FileSystem file_system_named(std::string_view name) { return find_file_system(name, &FileSystemRow::name); }

FileSystem file_system_of(int fd) {
    struct statfs system{};
    return fstatfs(fd, &system) == 0 ? file_system_of_type(system.f_type) : FileSystem();
}

bool has_file_server(std::string_view name, bool has_block_device) {
    constexpr auto kKernelsOwn = std::to_array<std::string_view>(
        {"proc",      "sysfs",  "devtmpfs", "devpts",      "cgroup",  "cgroup2",    "mqueue",
         "hugetlbfs", "nsfs",   "bpf",      "tracefs",     "debugfs", "securityfs", "selinuxfs",
         "configfs",  "pstore", "efivarfs", "binfmt_misc", "fusectl", "rootfs"});
    constexpr auto kSharedDisks = std::to_array<std::string_view>({"gfs2", "ocfs2"});
    if (auto place = file_system_named(name).place; place != Storage::unknown) return place == Storage::network;
    if (std::ranges::count(kKernelsOwn, name)) return false;
    return !has_block_device || name.starts_with("fuse") || std::ranges::count(kSharedDisks, name);
}

std::chrono::nanoseconds age_of_change(const struct stat& file) {
    using namespace std::chrono;
    return system_clock::now().time_since_epoch() - seconds(file.st_ctim.tv_sec) - nanoseconds(file.st_ctim.tv_nsec);
}

// The slowest kernel ticks every 10 ms. A server stamps by its own clock, which may be behind ours.
bool has_distinct_ctime(const struct stat& file, const FileSystem& system) {
    using namespace std::chrono_literals;
    return age_of_change(file) >= (system.place == Storage::network ? 60s : file.st_ctim.tv_nsec ? 20ms : 2s);
}

// A ctime with nanoseconds is a moment at which a kernel changed the file. Tools that build images write whole seconds,
// and reproducible ones write the same each time.
bool is_unique_across_mounts(const struct stat& file) { return file.st_ctim.tv_nsec || is_system_disk(file.st_dev); }

std::optional<uint64_t> unique_mount_id(int fd) {
    constexpr unsigned kMountIdUnique = 0x4000;  // STATX_MNT_ID_UNIQUE
    struct statx facts{};
    if (statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, kMountIdUnique, &facts) < 0) return std::nullopt;
    return facts.stx_mask & kMountIdUnique ? std::optional<uint64_t>(facts.stx_mnt_id) : std::nullopt;
}

}  // namespace omx
