// The functions that the linker's --wrap has replaced in the test binary (wrappers.cc, large_node.cc).
#pragma once
#include <sys/ptrace.h>
#include <sys/resource.h>
#include <sys/wait.h>

#include <ctime>

extern "C" {
long __real_syscall(long number, ...);
long __real_ptrace(__ptrace_request request, ...);
pid_t __real_wait4(pid_t pid, int* status, int options, rusage* usage);
int __real_waitid(idtype_t kind, id_t id, siginfo_t* info, int options);
int __real_unshare(int flags);
int __real_clock_gettime(clockid_t clock, timespec* time);
}
