// Turns the record of a process into a message for its next supervisor, and back.
#pragma once
#include "supervisor/links/group/group_messages.h"

namespace omx {

struct DeputyProcess;
class ProcessTable;

// Without its threads.
HandedProcess pack_record(const DeputyProcess&);
// All its threads are stopped at home. `is_new_program`: the only one stands at the end of its execve.
HandedProcess pack_and_park(DeputyProcess&, uint64_t site, bool is_new_program);

// False if it has ended, and another process has its id.
bool is_same_process(const HandedProcess&);

// Its threads have been seized and are stopped.
DeputyProcess& unpack(const HandedProcess&, ProcessTable&);

}  // namespace omx
