// The calls whose only effect is on files, which recover = "repeat" lets a process make twice.
#pragma once
#include <string>
#include <vector>

#include "protocol/syscalls/marshal.h"

namespace omx {

enum class FileCall : uint8_t {
    none,
    opens,
    changes_name,  // Or the attributes of a file that it names.
    removes_name,  // A second run fails unless it makes that name again.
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

// False for the kernel's interfaces, and for a name that programs give to a lock.
bool may_be_changed_twice(std::string_view path);

}  // namespace omx
