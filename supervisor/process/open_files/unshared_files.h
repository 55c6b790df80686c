// Finds out in one search which of some open files have only one descriptor
// (docs/internals/delegations.md#files-from-before-a-move).
#pragma once
#include <functional>
#include <map>
#include <set>
#include <vector>

#include "protocol/base/unique_fd.h"
#include "supervisor/process/open_files/file_holders.h"

namespace omx {

class UnsharedFiles {
public:
    struct File {
        FileHolder holder;
        UniqueFd copy;
    };
    UnsharedFiles(HolderScan& scan, std::function<bool(HomePid)> is_in_job)
        : scan_(scan), is_in_job_(std::move(is_in_job)) {}

    void add(File);
    // Returns the files that no other descriptor is known to have, or none if one could be hidden.
    std::vector<File> search() &&;

private:
    using Switches = std::map<HomeTid, uint64_t>;
    [[nodiscard]] bool is_relative(HomePid) const;
    // These return whether the search can go on.
    bool rule_out(HomePid, const HolderScan::Descriptors&);
    bool rule_out_at_rest(HomePid);
    static bool has_received_nothing(HomePid, const Switches&);

    HolderScan& scan_;
    std::function<bool(HomePid)> is_in_job_;
    std::vector<File> files_;  // In the order of kcmp.
    std::set<HomePid> holders_, descendants_;
    std::map<pid_t, HomePid> member_of_group_;
    std::map<HomePid, Switches> receivers_;  // Relatives with a Unix socket, as they were when they were listed.
};

}  // namespace omx
