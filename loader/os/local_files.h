// The ways in which the thread that traces reaches a job's files. None of them waits for a file server. Where one would
// have to, it fails with the errno kServed (docs/internals/file-servers.md).
#pragma once
#include <cerrno>
#include <string>
#include <string_view>

#include "loader/os/mount_kinds.h"
#include "protocol/base/unique_fd.h"

namespace omx {

constexpr int kServed = EREMOTE;

// A copy of a descriptor of `thread`, for which `pidfd` stands. Even closing a served file or directory waits, so those
// are refused. A FIFO or a device is given wherever it lies, so ask for its attributes by cached_stat.
UniqueFd get_descriptor(int pidfd, HomeTid thread, int number);
inline UniqueFd get_descriptor(int pidfd, HomePid pid, int number) {
    return get_descriptor(pidfd, HomeTid(pid.value), number);
}
// The same for a thread that has no pidfd yet.
UniqueFd get_descriptor(HomeTid thread, int number);

bool is_open_for_writing(HomeTid thread, int number);
// What a descriptor of this thread is open on, as the kernel calls it.
std::string link_of_descriptor(int fd);
// An O_PATH descriptor for the file behind a descriptor, which may be served.
UniqueFd path_of_descriptor(HomeTid thread, int number);

// Opens a local file with O_PATH, and follows links. `path` is absolute, and may lead through the links of /proc.
UniqueFd find_local_file(const std::string& path, MountView&);
// The same, and then opens it with `flags` if it is a regular file.
UniqueFd open_local_file(const std::string& path, int flags, MountView&);
bool stat_local_file(const std::string& path, struct stat&, MountView&);
// Whether a link at the end of a path is followed.
enum class LastLink : uint8_t { follow, keep };
// The same, but it raises no inotify event for the file.
bool stat_without_event(const std::string& path, struct stat&, MountView&, LastLink = LastLink::follow);
// A served file's attributes as the kernel has cached them. It fails if the lookup would need a server.
bool stat_from_cache(const std::string& path, struct stat&);
// Whether nothing on the way to this absolute path is served. The file need not exist.
bool is_local_path(const std::string& path);

}  // namespace omx
