// Finds the processes that have a file open or mapped, as far as /proc shows them to us. The kernel tells no count.
#pragma once
#include <chrono>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "protocol/base/types.h"

namespace omx {

struct FileHolder {
    HomePid pid;
    int fd = -1;
};

// False only if the two descriptors surely have different open files.
bool may_be_same_open_file(FileHolder, FileHolder other);
// Whether that thread has a descriptor of the open file `fd`, or, if the file has no name, any descriptor of the file.
bool has_descriptor_of(HomeTid, int fd);
// Whether any process but `owner` may have mapped the file.
bool is_mapped_by_others(int file, HomePid owner = {});
// Names a process outside the group that has the file open or mapped shared, or is empty. It finds those that share
// this very open file, which a lease cannot hold up. Remote memory counts even within the group.
std::string find_other_user(int fd, const std::function<bool(HomePid)>& is_in_group);

// Searches that may be left out, and so get only a share of the time.
class HolderScan {
public:
    // Other processes' descriptors with the same name in /proc. Nothing if they are not known.
    std::optional<std::vector<FileHolder>> holders_of(int ours);

    using Descriptors = std::multimap<std::string, int>;
    // It sees each process, and spoils the search by returning true.
    using Visitor = std::function<bool(HomePid, const Descriptors&)>;
    // Returns whether the search is complete.
    bool search(const Visitor&);
    [[nodiscard]] bool is_affordable() const;
    // Adds what a visitor has waited for.
    void charge(std::chrono::nanoseconds cost);

private:
    std::chrono::steady_clock::time_point paid_at_;
};

}  // namespace omx
