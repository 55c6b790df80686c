// Tells libuv at home, as a node does (remote/forwarding/syscalls/libuv.h), that there is no io_uring. A ring would
// keep a balanced process at home for good.
//
// A program that has libuv is watched from its exec to its first loop. That call is refused, and its number is changed
// in the process's private copy of the code. So later loops get no ring either, and nothing has to be watched for them.
#pragma once
#include "supervisor/process/records/deputies.h"
#include "supervisor/process/records/program_fact.h"

namespace omx {

bool names_libuv(int executable);
using LibuvUsers = ProgramFact<bool, &ServedProgram::uses_libuv, names_libuv>;

// For a file thread.
void add_libuv(int executable, ServedProgram&);
// The process is stopped behind its exec, and goes on at home.
void watch_for_libuvs_ring(DeputyProcess&, LibuvUsers&);
// The thread is stopped at the entry or the exit of a call.
void refuse_libuvs_ring(DeputyThread&);

}  // namespace omx
