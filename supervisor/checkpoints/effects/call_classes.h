// What a forwarded call means for a rollback, as far as its registers tell (docs/internals/checkpoints.md).
#pragma once
#include "protocol/syscalls/table.h"

namespace omx {

enum class CallClass : uint8_t {
    barrier,     // Somebody may receive its effect. This is the class of every call that is not listed.
    unrelated,   // It changes nothing, and cannot tell whether the process's output has been written.
    repeatable,  // It changes nothing, but may wait for that output or see it.
    waits,       // On a futex in remote memory. Being woken is an effect, because no other waiter gets that wake-up.
    makes_thread,
    opens,  // The following ones depend on their descriptor or file.
    closes,
    duplicates,
    sets_descriptor_flag,
    sets_file_flags,  // Of the open file, which others may share.
    reads_at,         // It reads or maps a file, and leaves the offset alone.
    reads,
    seeks,  // It moves the offset by an amount that its result does not tell.
    writes,
    syncs,
    changes_file,  // In another way, which file_call_of tells.
    makes_object,  // One without a name, such as a pipe, which only its descriptors can reach.
    uses_object,   // It concerns only the object of its first argument.
    connects,
    changes_process,  // Its working directory, umask or resource limits.
};

CallClass class_of(uint32_t nr, const CallArgs&);

// Whether a checkpoint can stand in this call, and be restored with the call's result. That needs a call which is
// complete when home has made it.
bool can_be_carried(uint32_t nr, const CallArgs&);

// Whether it concerns only the file of its first argument, or no file at all, and creates no descriptor.
bool stays_with_its_descriptor(uint32_t nr);

// Whether it could tell that a descriptor of a regular file has not been closed yet.
bool may_notice_open_file(uint32_t nr);

// Of a call on another guest's memory, home only checks the rights. The node then makes it.
bool is_only_checked_at_home(uint32_t nr);

}  // namespace omx
