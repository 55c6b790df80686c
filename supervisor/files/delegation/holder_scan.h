// Finds the descriptors of a pipe in all processes that we may look at. The kernel tells no count.
#pragma once
#include <chrono>
#include <optional>
#include <vector>

#include "protocol/base/types.h"

namespace omx {

struct FileHolder {
    HomePid pid;
    int fd = -1;
};

class HolderScan {
public:
    // The descriptors with the same name in /proc. Nothing if the scans have used up their share of the time.
    std::optional<std::vector<FileHolder>> holders_of(int ours);

private:
    std::chrono::steady_clock::time_point paid_at_;
};

// Whether one of the process's epoll instances watches a file with this inode number.
bool is_in_epoll(HomePid, uint64_t inode);

}  // namespace omx
