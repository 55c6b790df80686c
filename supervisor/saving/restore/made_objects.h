// Makes the pipes, Unix sockets and similar objects of a saved job again, with their contents.
#pragma once
#include "protocol/base/unique_fd.h"
#include "supervisor/saving/file/saved_files.h"

namespace omx {

// It is open for reading and writing, so that either end can be opened from it without waiting.
Result<UniqueFd> remake(const SavedPipe&);
Result<std::array<UniqueFd, 2>> remake(const SavedSocketPair&);
Result<UniqueFd> remake(const SavedListener&);
Result<UniqueFd> remake(const SavedEventFd&);
Result<UniqueFd> remake(const SavedTimerFd&);
Result<UniqueFd> remake(const SavedSignalFd&);
Result<UniqueFd> remake(const SavedPidFd&);
Result<UniqueFd> remake(const SavedEpoll&);

// Another open file of the same inode.
UniqueFd reopen_descriptor(int fd, int flags);

}  // namespace omx
