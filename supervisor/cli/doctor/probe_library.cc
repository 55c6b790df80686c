// Whether programs of this machine's C library get their hot calls answered inside the guest
// (docs/internals/island.md).
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "loader/tracing/tracee.h"
#include "remote/forwarding/island/call_sites.h"
#include "supervisor/base/slow_io/tracee_memory.h"
#include "supervisor/cli/doctor/probe.h"

namespace omx {
namespace {

// Leaves the shell stopped in that call. run_isolated kills it.
std::optional<GuestAddr> run_to_write(HomeTid shell) {
    int status = 0;
    user_regs_struct regs{};
    while (waitpid(shell.value, &status, 0) == shell.value && WIFSTOPPED(status) && tracee::registers(shell, regs)) {
        if (regs.orig_rax == SYS_write) return GuestAddr(regs.rip - CallSite::kCallBytes);
        tracee::resume_to_syscall_stop(shell);
    }
    return std::nullopt;
}

}  // namespace

Finding examine_c_library() {
    HomeTid shell(fork());
    if (shell.value == 0) {
        if (tracee::request(PTRACE_TRACEME, HomeTid(0))) execl("/bin/sh", "sh", "-c", "echo >/dev/null", nullptr);
        _exit(1);
    }
    auto call = shell.value > 0 ? run_to_write(shell) : std::nullopt;
    if (!call) return degraded("not known, because /bin/sh could not be traced to a write");
    TraceeMemory memory(shell);
    if (find_site(memory, *call)) return found("its small reads and writes are answered inside the guest");
    return degraded(
        "its call sites have an unknown shape, so small reads and writes take about ten times the CPU on a node",
        "upgrade omxsup, or give programs larger buffers");
}

}  // namespace omx
