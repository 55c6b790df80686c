// The memory map of a process, as /proc shows it.
#pragma once
#include <sys/sysmacros.h>

#include <compare>
#include <optional>
#include <string>
#include <vector>

#include "protocol/base/result.h"
#include "protocol/base/types.h"

namespace omx {

class ProcDir;

struct FileId {
    uint64_t device, inode;  // as stat says it
    auto operator<=>(const FileId&) const = default;
};
// As cached_stat finds it, so no file server is asked.
std::optional<FileId> cached_id_of(int fd);
std::optional<FileId> cached_id_of(HomeTid, int number);

// One line of /proc/PID/maps.
struct MapsEntry {
    uint64_t start, end, offset;
    uint32_t prot;  // PROT_* bits
    bool shared;
    uint32_t dev_major, dev_minor;
    uint64_t inode;
    std::string path;
    uint32_t traits = 0;  // see image.h; of /proc/PID/smaps only

    // Two files may show the same numbers here (mapped_file_id.h).
    FileId id() const { return {makedev(dev_major, dev_minor), inode}; }
    // The heap, or other memory that has no name of a file or of the kernel's.
    bool is_anonymous() const { return path.empty() || path == "[heap]" || path.starts_with("[anon:"); }
    // What every kernel maps by itself, and means nothing elsewhere: its vDSO, and what that reads.
    bool is_vdso() const { return path == "[vdso]"; }
    bool is_kernels_data() const;
};
Result<std::vector<MapsEntry>> parse_maps(std::string_view text);
// /proc/PID/smaps: the same lines, each with fields behind it.
Status parse_smaps(std::string_view text, std::vector<MapsEntry>& entries);
// Of a task of this machine, now; none if it has ended.
std::vector<MapsEntry> maps_of(HomeTid);
// The kernel shows none by the number of a main thread that has ended before the others.
std::vector<MapsEntry> maps_of(HomePid);

// The mappings of a process with what each is besides: advice, locks, how it was made.
Result<std::vector<MapsEntry>> read_smaps(const ProcDir&);

}  // namespace omx
