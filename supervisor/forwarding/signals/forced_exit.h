// Makes a process exit with status 125, whichever way it ends (docs/internals/losses.md). Its CallWatch says whether it
// must.
#pragma once
#include "supervisor/process/records/deputies.h"

namespace omx {

// At a system call stop of a thread at home. It replaces the status of an exit that is about to begin.
void force_exit_status(const DeputyThread&);
// The thread is stopped where the kernel looks at signals. Returns false if it cannot be made to exit, and stays there.
bool exit_from_stop(const DeputyThread&);
// Resumes the thread from the delivery stop of a signal that would kill its process.
void deliver_fatal_signal(const DeputyProcess&, HomeTid, int signal);
// Whether a stopped thread has called exit_group.
bool is_in_exit_group(const DeputyThread&);

}  // namespace omx
