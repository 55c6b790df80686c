// A migration reads and maps files that the program mapped long ago. That must not show in their access times.
#pragma once
#include <fcntl.h>

namespace omx {

// `fd` must be an open file of our own, because the flag belongs to the open file. The kernel allows it only to the
// file's owner and to root; for other users nothing changes (docs/guide/limits.md).
inline void keep_access_time(int fd) { (void)fcntl(fd, F_SETFL, O_NONBLOCK | O_NOATIME); }

}  // namespace omx
