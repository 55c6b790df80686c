// Makes a process exit with status 125, whichever way it ends or only in place of 0 (docs/internals/losses.md). Its
// CallWatch says whether it must.
#pragma once
#include "supervisor/process/records/deputies.h"

namespace omx {

// A thread is traced at its system calls only from its next stop on.
void interrupt_threads_at_home(DeputyProcess&);
// What the process exits with if it passes that argument to exit.
uint64_t exit_code_of(const DeputyProcess&, uint64_t wanted);
// At a system call stop of a thread at home. It replaces the status of an exit that is about to begin.
void force_exit_status(const DeputyThread&);
// The thread is stopped where the kernel looks at signals. Returns false if it cannot be made to exit, and stays there.
bool exit_from_stop(const DeputyThread&);
// Resumes the thread from the delivery stop of a signal that would kill its process.
void deliver_fatal_signal(const DeputyProcess&, HomeTid, int signal);
// Whether a stopped thread has called exit_group.
bool is_in_exit_group(const DeputyThread&);

}  // namespace omx
