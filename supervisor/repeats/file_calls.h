// The calls whose only effect is on files, which recover = "repeat" lets a process make twice.
#pragma once
#include <string>
#include <vector>

#include "protocol/syscalls/marshal.h"

namespace omx {

enum class FileCall : uint8_t {
    none,
    opens,
    changes_named_file,
    claims_name,   // It fails if the name exists, so it may take a lock.
    removes_name,  // It may release one.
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

// What a path leads to, without following its last name. A lock file holds no more than a note on its owner.
enum class EntryKind : uint8_t { unknown, missing, may_be_lock, data };
EntryKind entry_kind_of(HomeTid, const std::string& path);

// False for the kernel's interfaces, and for a name that programs give to a lock.
bool may_be_changed_twice(std::string_view path);

}  // namespace omx
