// Whether somebody can change a file unnoticed. A store through a shared mapping raises no inotify event, and changes
// the file's times only if it faults.
#pragma once
#include <sys/stat.h>

#include <string_view>

#include "protocol/base/file_systems.h"

namespace omx {

// Others who have the file open or mapped for writing. If `fd` itself can write, readers count too.
enum class OtherWriters { none, some, unknown };
OtherWriters other_writers_of(int fd);
// Whether the kernel refuses a read lease because some open file, which may be `fd` itself, can write.
bool somebody_has_it_to_write(int fd);

// Writes the file's dirty pages back, so that the next store through any mapping changes the ctime. False if the file
// system does not do that.
bool make_stores_stamp(int fd);

// Whether the file is a part of the system, which only root can write. Package managers replace such files, and do not
// store to them through mappings.
bool is_installed(std::string_view path, const struct stat&);

// Whether each change of the content from now on gives the file a new key, so that a node may keep a copy of it.
bool will_get_new_key(int fd, const struct stat&);
// Whether every change from now on shows in the ctime. A write or a mapping that has begun already would not.
bool will_show_changes(int fd, const struct stat&);
// The same file with the same size and times.
bool have_same_state(const struct stat&, const struct stat&);

}  // namespace omx
