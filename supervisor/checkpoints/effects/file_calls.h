// The calls whose only effect is on files, which recover = "repeat" lets a process make twice.
#pragma once
#include <optional>
#include <string>
#include <vector>

#include "protocol/syscalls/marshal.h"

namespace omx {

enum class FileCall : uint8_t {
    none,
    opens,
    changes_named_file,
    claims_name,   // It fails if the name exists, so it may take a lock.
    removes_name,  // It may release one, or consume an input that a second run needs.
    renames,
    writes,  // The following ones have a descriptor.
    seeks,
    copies,
    resizes,
    changes_attributes,
    syncs,
    closes,
    locks,
};

FileCall file_call_of(uint32_t nr, const CallArgs&);
// The descriptor of the file that it changes, and for a copy that of the file that it reads.
int changed_descriptor(const CallHead&);
int copied_descriptor(const CallHead&);
// `call` has its strings in our memory. Empty if a path is bad.
std::vector<std::string> paths_changed_by(const HomeCall& call);

// It does not follow the last name. Nothing if that cannot be told, as on a file server.
std::optional<bool> name_exists(HomeTid, const std::string& path);

// False for the kernel's interfaces, and for a name that programs give to a lock.
bool may_be_changed_twice(std::string_view path);

}  // namespace omx
