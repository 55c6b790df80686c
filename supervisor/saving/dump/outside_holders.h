// What the processes outside a job have open or mapped, as far as /proc shows it. omxsup's own do not count.
#pragma once
#include <map>
#include <optional>
#include <set>

#include "loader/procfs/maps.h"
#include "supervisor/saving/file/saved_job.h"

namespace omx {

// The ancestors are those of the first member.
enum class Writers : uint8_t { none, ancestors, others };

class OutsideHolders {
public:
    explicit OutsideHolders(const std::vector<SavedProcess>& members);

    // `link` is what /proc calls the file.
    [[nodiscard]] std::optional<HomePid> holder_of(const std::string& link, uint64_t inode) const;
    // Compares open file descriptions, for files that have no inode of their own.
    [[nodiscard]] std::optional<HomePid> sharer_of(const std::string& link, int fd) const;
    [[nodiscard]] Writers writers_of(const std::string& path) const;
    std::optional<HomePid> mapper_of(const MapsEntry&);
    // Under which a process of the job has mapped the same file shared, if that name is still there.
    [[nodiscard]] std::optional<std::string> name_within_job(const MapsEntry&) const;

private:
    std::vector<HomePid> processes_;
    std::set<HomePid> ancestors_;
    std::map<FileId, std::string> names_;
    std::multimap<std::string, std::pair<HomePid, int>> descriptors_;
    std::optional<std::map<FileId, HomePid>> mappings_;
};

}  // namespace omx
