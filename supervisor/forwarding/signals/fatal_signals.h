// What must happen before a process may die of a signal.
#pragma once
#include "supervisor/process/records/deputies.h"

namespace omx {

// If so, the signal goes to the guest, which comes home to dump core. Later signals follow it, so as not to overtake
// it.
bool may_leave_core(DeputyProcess&, int signal);
// Whether the guest may block the signal although its deputy does not. A handler's mask comes home only with a call.
bool guest_may_block(DeputyThread&, int signal);
// For a deputy that is held at a fatal signal. Its core would not be the program's.
void leave_no_core(const DeputyProcess&);
// True if the signal waits until the other threads have left the parasite code.
bool dies_when_all_are_home(DeputyProcess&, HomeTid, int signal);
// The int3s of threads that are still deputies reset SIGTRAP's action for a moment. So a thread at home stays in its
// stop for that signal, which is replayed when the last one has arrived.
bool holds_trap_until_all_are_home(DeputyProcess&, HomeTid, int signal);
// Other processes will go on with memory that arrives with this one, so it is held at its exit until all has come.
bool brings_shared_memory(const DeputyProcess&);

// The kernel lets a traced init of a pid namespace survive its faults. If this is such a fault, the thread is left in
// front of the instruction.
bool must_fault_untraced(const DeputyThread&, const siginfo_t&);

}  // namespace omx
