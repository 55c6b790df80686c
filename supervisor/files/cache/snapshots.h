// What home sends along with the reply to an open and with a new program, so that the node can answer the next calls.
#pragma once
#include "protocol/metadata/messages.h"

namespace omx {

// Of a file system whose files are what was written to them, and nothing else. FUSE's say what they like.
bool is_ordinary_file(int fd);

// Nothing if the file cannot be examined. `fd` is a copy of a descriptor that a guest has just opened.
std::optional<cache::Opened> describe_opened(int fd);
// Changes the access time as add_content will.
void note_access(const cache::Opened&, int fd);
// Adds the beginning of a file that is open for reading, or a directory's entries, which `storage` then holds. The
// program would read it too, so this counts as an access.
void add_content(cache::Opened&, int fd, Bytes& storage);
// Adds what lets the node use a content that it has from earlier jobs.
void add_traits(cache::Opened&, int fd);
// False unless all of the first `bytes` could be read while the file's ctime stayed `ctime_ns`.
bool read_beginning(int fd, size_t bytes, int64_t& ctime_ns, Bytes& content);
// All entries as getdents64 gives them. Empty if they take more than `most_bytes`, or cannot be read.
// Only its owner can keep its access time.
Bytes read_entries(int directory, size_t most_bytes, bool keeps_access_time = false);

// Lists the descriptors of a process that has just executed a program. `is_local` tells that of a mount's id.
void add_descriptors(cache::ProgramState&, const std::function<bool(uint64_t)>& is_local);

}  // namespace omx
