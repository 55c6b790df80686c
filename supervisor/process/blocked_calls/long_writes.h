// Writes that wait for room. A pipe, a socket or a terminal takes all that it is given, however long that lasts, and only a
// signal's handler makes write(2) return before. But who is traced is woken by more, by signals that he ignores and by
// his tracer; the kernel then says how much has been written so far, and a program that trusts it loses the rest. Likewise
// with who waits to receive all of a message (MSG_WAITALL), or reads much of /dev/zero: the arguments are the same.
#pragma once
#include <sys/uio.h>
#include <sys/user.h>

#include <optional>
#include <vector>

#include "loader/vdso/rest_call.h"
#include "remote/process/records/guest_process_memory.h"

namespace omx {

// Of a thread that stands behind a system call: by its registers alone,
bool may_be_cut_short(const user_regs_struct&);
// and by its file, too. nullopt: it is over, or it was none that waits.
std::optional<LongWrite> woken_from_write(HomePid, const user_regs_struct&, ProcessMemory&);
// Elsewhere, from its beginning: who reads what never ends.
bool can_begin_anew(const LongWrite&);
user_regs_struct begun_anew(const LongWrite&);
// The registers in front of the rest. The call's iovecs are changed in place, so they must be a deputy's copy.
user_regs_struct rest_of_write(const LongWrite&, ProcessMemory&);
// The registers with which the call returns its count so far.
user_regs_struct end_of_write(const LongWrite&);

}  // namespace omx
