// What each type of file system guarantees. Every shortcut that depends on the type asks this table, and
// docs/internals/file-systems.md gives the source of each fact. A type that is not listed guarantees nothing.
#pragma once
#include <sys/stat.h>

#include <chrono>
#include <cstdint>
#include <optional>
#include <string_view>

namespace omx {

struct FileSystem {
    enum class Place : uint8_t { unknown, local, network };
    // Which changes of a file's content give it a new ctime.
    enum class Stamps : uint8_t {
        unknown,
        writes,     // A store through a mapping may leave it as it is.
        stores,     // Writes, and the first store to a clean page.
        on_server,  // All that another machine has closed, from the next open on.
        immutable,  // The content never changes while it is mounted.
    };
    // Which writers keep the kernel from granting a read lease.
    enum class Leases : uint8_t { unknown, descriptors, all_writers };

    Place place = Place::unknown;
    Stamps stamps = Stamps::unknown;
    Leases leases = Leases::unknown;
    // inotify reports every change of a name or an attribute.
    bool notifies = false;
    // An offset of one open file of a directory means the same entry in another, also after the directory has changed.
    bool has_stable_offsets = false;
    // A change below a directory may copy it to another layer, which changes its attributes without an event.
    bool copies_up = false;
    // Reads, writes and shared mappings of a writable file use the same pages.
    bool has_one_page_cache = false;
    // No two files show the same device and inode in /proc/PID/maps. Subvolumes and layers repeat inode numbers.
    bool has_unique_inodes = false;

    // Whether a regular file holds what was written to it, and nothing else.
    [[nodiscard]] bool has_ordinary_files() const { return stamps != Stamps::unknown; }
};

// By statfs's f_type.
FileSystem file_system_of_type(long type);
// By the type's name in /proc/PID/mountinfo.
FileSystem file_system_named(std::string_view name);
// This asks the file's server, if it has one.
FileSystem file_system_of(int fd);
// Whether a call on a file of this type may wait for a process or for another machine.
bool has_file_server(std::string_view name, bool has_block_device);

// Whether it belongs to the operating system, whose files are replaced by upgrades and are no job's data.
inline bool is_system_path(std::string_view path) { return path.starts_with("/usr/") || path == "/usr"; }

std::chrono::nanoseconds age_of_change(const struct stat&);
// False while a further change could get the same ctime, because stamps have the grain of a clock tick or of seconds.
bool has_distinct_ctime(const struct stat&, const FileSystem& = {});

// Whether no file of another mount can have the same device, inode, size and times.
bool is_unique_across_mounts(const struct stat&);
// A number that no other mount has before the next boot. Kernels before 6.8 have none.
std::optional<uint64_t> unique_mount_id(int fd);

}  // namespace omx
