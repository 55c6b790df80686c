// The regions of an image that are remote memory (docs/internals/remote-memory.md).
#pragma once
#include <linux/filter.h>

#include "loader/image/image.h"
#include "protocol/syscalls/remote_memory.h"

namespace omx {

class GuestMemory;

inline bool is_remote(const FileKey& key) { return key.device == remote_memory::kDevice; }
// Their file offsets are places in the deputy's window.
std::vector<Region> remote_regions(const Image&);
// Stops a guest at the calls which the node's kernel must not apply to these regions.
std::vector<sock_filter> remote_memory_filter(const std::vector<Region>&);
// The address of the robust mutex that a thread holds or is acquiring, with bit 0 for priority inheritance. It is 0 if
// there is none, and nothing if there are several.
std::optional<uint64_t> only_robust_mutex(HomeTid, GuestMemory&);

}  // namespace omx
