// The regular files and the shared memory of a job that is being saved. It gives each its object in the manifest, and
// writes their contents or checksums when all are known.
#pragma once
#include <map>

#include "loader/os/address_ranges.h"
#include "loader/pages/page_source.h"
#include "loader/procfs/mapped_file_id.h"
#include "loader/procfs/maps.h"
#include "supervisor/saving/dump/outside_holders.h"
#include "supervisor/saving/file/save_writer.h"

namespace omx {

// A JVM keeps writing counters to this file, and other JVMs delete it when it has ended. So it is saved as memory.
inline bool is_monitoring_file(std::string_view path) { return path.starts_with("/tmp/hsperfdata_"); }

// Of sssd or nscd. Each boot may renew it, and a client notices by itself that its copy is out of date.
bool is_name_service_cache(std::string_view path);

// Stores the process's own pages in these ranges. Each has the place in `runs` that is its distance from `origin`.
Status store_memory(HomeTid, const std::vector<PageRange>&, uint64_t origin, PageRuns& runs, SaveWriter&,
                    TransferMeter&);

class FileContents {
public:
    explicit FileContents(std::vector<SavedObject>& objects) : objects_(objects) {}

    // These return the index of an object. `fd` is any descriptor of the file.
    Result<uint32_t> add_data_file(int fd, const std::string& path, bool is_output);
    // `link` is what /proc calls it.
    Result<uint32_t> add_unnamed_file(int fd, const std::string& link);
    // A mapped file that has a name. It becomes a data file unless an update may replace it.
    Result<uint32_t> add_mapped_file(int fd, const MapsEntry&, bool is_code);
    Result<uint32_t> add_whole_library(int fd, const std::string& path);
    // Empty if the job has no descriptor for it.
    [[nodiscard]] std::optional<uint32_t> find_unnamed_file(const MapsEntry&) const;
    uint32_t add_shared_memory(HomeTid, const MapsEntry&, const Ranges& holes);

    // The job must still be frozen.
    Status write(SaveWriter&, TransferMeter&);
    [[nodiscard]] std::vector<SharedOutput> shared_outputs(const OutsideHolders&) const;
    // Otherwise a power failure could leave an output shorter than the save says.
    [[nodiscard]] Status sync_outputs() const;
    // A restore cannot check the files that the job has closed. These lie where it works or has an output.
    void sync_file_systems(const std::vector<SavedProcess>&) const;

private:
    struct Window {
        uint64_t offset = 0, bytes = 0, address = 0;
        HomeTid tid;
    };
    struct Source {
        UniqueFd file;
        Ranges ranges;
        std::vector<Window> windows;  // Of memory without a descriptor.
    };
    enum class Use : uint8_t { data, library, unnamed, memory };
    using Key = std::pair<Use, MappedFileId>;

    Result<uint32_t> add(Use, int fd, SavedObject);
    Status write_data_file(SavedDataFile&, Source&, SaveWriter&, TransferMeter&);

    std::vector<SavedObject>& objects_;
    std::map<Key, uint32_t> indices_;
    std::map<uint32_t, Source> sources_;
    std::map<std::string, const SavedDataFile*> earlier_;
};

}  // namespace omx
