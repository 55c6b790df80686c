// Files that a process at home has mapped shared, and that others may reach as well: found again behind their mappings.
#pragma once
#include "loader/dump/capture.h"
#include "loader/procfs/proc_files.h"
#include "loader/os/task_status.h"
#include <map>
#include <optional>
#include <set>

namespace omx {

// The very file that is mapped there, opened once more with these rights. Invalid: it can't be.
UniqueFd open_common_file(const ProcDir&, const MapsEntry&, int access, const FoundFile* = nullptr);

// What all others have mapped but some processes that stand still, and what anybody has open. Each process is read at most once, since
// to look at every process of a machine takes some milliseconds.
class Others {
public:
    explicit Others(std::vector<HomePid> these) : these_(std::move(these)), read_(these_.begin(), these_.end()) {}
    bool are_all_but_one() const { return these_.size() == 1; }
    // One of them that has the same mapped.
    std::optional<HomePid> who_maps(const MapsEntry&);
    // It has no name any more, and nobody has it open, nor any of them mapped: what is mapped there is memory. `file`: as
    // opened, or -1.
    bool have_no_part_in(const MapsEntry&, const ProcDir&, int file);
    // Why the processes that stand still cannot have this file to themselves. Only the first of them calls `find`: if
    // they decided differently, they would no longer share it.
    const std::string& obstacle_to(const MappedFileId&, const std::function<std::string()>& find);

private:
    std::vector<HomePid> these_;
    std::set<HomePid> read_;
    bool has_read_all_ = false;
    std::map<FileId, HomePid> mapped_;
    std::optional<std::multimap<FileId, int>> open_;
    std::map<MappedFileId, std::string> obstacles_;
};

// What processes have in common by it can't be on two machines, as long as one of them may write there.
struct SharedMapping {
    FileId id;
    bool written = false;
    bool nameless = false;
    bool may_be_remote = false;
    bool parts(const SharedMapping& other) const { return id == other.id && (written || other.written); }
};
// Whether it could stay at home as remote memory.
bool can_be_remote(const MapsEntry&);
std::vector<SharedMapping> shared_among(const std::vector<MapsEntry>&);
using SharedMappings = std::map<HomePid, std::vector<SharedMapping>>;
SharedMappings shared_mappings_of(const std::vector<HomePid>&);
// Leaves only the mappings that tie processes together: those that can't be remote, and all of a process that `is_kept`.
void drop_separable(SharedMappings&, const std::function<bool(HomePid)>& is_kept);
// Who has to travel with a process because of them, itself included: taken out of `among`.
std::vector<HomePid> who_travels_with(HomePid, SharedMappings& among);

}  // namespace omx
