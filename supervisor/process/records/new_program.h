// A program that was just exec'ed, looked at from outside: whether being traced would change what it does.
#pragma once
#include <string>

#include "protocol/base/result.h"
#include "protocol/base/types.h"
#include "protocol/base/unique_fd.h"
#include "supervisor/process/records/program_fact.h"
#include "supervisor/process/state/judgement.h"

namespace omx {

// By an ELF file's dynamic names.
SanitizerKind sanitizer_of(int executable);
using LeakCheckers = ProgramFact<SanitizerKind, &ServedProgram::sanitizer, sanitizer_of>;
// Whether it imports a function that pins a thread to CPUs.
bool sets_affinity(int executable);

// For a file thread.
void add_privileges_and_sanitizer(int executable, ServedProgram&);

// The path of a process's executable; its name where that may not be read.
std::string program_of(HomePid);

// `privileged`: the supervisor may trace anybody, so that the kernel takes nothing from who it traces.
// `was_away`: then it can't be bound to home, or it would have come home for that.
Judgement judge_new_program(HomePid, const std::string& program, bool privileged, LeakCheckers&, bool was_away);
// A compiler that is to build for the CPU that it runs on, as with -march=native.
Judgement judge_arguments(HomePid, AddressRange arguments);

// Whether this process has CAP_SYS_PTRACE.
bool may_trace_anybody();

}  // namespace omx
