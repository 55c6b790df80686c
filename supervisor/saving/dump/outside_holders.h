// What the processes outside a job have open or mapped, as far as /proc shows it. omxsup's own do not count.
#pragma once
#include <map>
#include <optional>
#include <set>

#include "loader/procfs/maps.h"
#include "supervisor/saving/file/saved_job.h"

namespace omx {

// Bystanders are the ancestors of the first member, and processes that have never written anything, such as `sleep`.
enum class Writers : uint8_t { none, bystanders, others };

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
    std::vector<HomePid> processes_, ancestors_;
    std::map<FileId, std::string> names_;
    std::multimap<std::string, std::pair<HomePid, int>> descriptors_;
    std::optional<std::map<FileId, HomePid>> mappings_;
};

}  // namespace omx
