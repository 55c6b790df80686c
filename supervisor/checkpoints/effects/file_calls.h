// What a call does to files, and which paths it names.
#pragma once
#include <fcntl.h>

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "loader/os/local_files.h"
#include "protocol/syscalls/marshal.h"

namespace omx {

enum class FileCall : uint8_t {
    none,
    looks_up,
    opens,
    changes_named_file,  // Its attributes or its size.
    makes_name,          // A directory or a symbolic link.
    links,
    removes_name,
    renames,
    writes,  // The following ones have a descriptor.
    seeks,
    copies,
    resizes,
    changes_attributes,
    locks,
};

struct CallPath {
    int directory = AT_FDCWD;
    std::string text;
    LastLink last = LastLink::follow;

    // It leads from our process to the file, until the caller changes its directory or its descriptors.
    [[nodiscard]] std::string through_proc(HomeTid, bool has_own_root) const;
    // As the caller sees it. Empty if its directory has no path.
    [[nodiscard]] std::string absolute(HomeTid, bool has_own_root) const;
};

// What a call has told the guest about its path.
struct LookupAnswer {
    std::optional<int64_t> result;
    std::optional<struct stat> facts;
    std::optional<std::string> link_target;  // It is empty for a file that is no link.
};

FileCall file_call_of(uint32_t nr, const CallArgs&);
std::optional<uint64_t> open_flags_of(uint32_t nr, const CallArgs&);
// Nothing unless it makes a directory.
std::optional<uint64_t> directory_mode_of(uint32_t nr, const CallArgs&);
// The descriptor of the file that it changes, and for a copy that of the file that it reads.
int changed_descriptor(const CallHead&);
int copied_descriptor(const CallHead&);

// Gives our pointer to so many bytes of a call's buffers, or null.
using CallMemory = std::function<const std::byte*(uint64_t address, size_t bytes)>;

LookupAnswer answer_of(const HomeCall&, int64_t result, const CallMemory&);
// It is empty if a path is bad.
std::vector<CallPath> paths_of(const HomeCall&, const CallMemory&);
// For a call as it has come over the link.
std::vector<CallPath> paths_of(const CallHead&, View body);

// These two say what recover = "repeat" lets a process do twice. The second is false for the kernel's interfaces, and
// for a name that programs give to a lock.
bool may_be_made_twice(uint32_t nr, const CallArgs&);
bool may_be_changed_twice(std::string_view path);
bool is_kernels_path(std::string_view path);

}  // namespace omx
