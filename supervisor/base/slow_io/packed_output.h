// Lets a supervisor hold a served output without having it open (docs/internals/file-servers.md). The open file lies in
// an unread message of a socket. That socket can be copied, passed on and closed without waiting for the file's server.
#pragma once
#include <optional>

#include "loader/procfs/maps.h"
#include "protocol/base/unique_fd.h"

namespace omx {

// Replaces a served regular file by such a socket. It may wait for the server.
void pack_if_served(UniqueFd& output);

// Nothing for any other descriptor.
std::optional<FileId> packed_file(int output);

// A new descriptor of the open file, or `output` itself if that is not packed. It uses no heap.
int unpack_output(int output);

}  // namespace omx
