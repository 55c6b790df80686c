#include "supervisor/programs/policy/confinement.h"

#include <sys/prctl.h>
#include <sys/socket.h>

#include "loader/os/local_files.h"
#include "loader/os/task_status.h"
#include "protocol/base/pidfd.h"
#include "supervisor/process/tracing/borrowed_thread.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/programs/policy/landlock.h"

namespace omx {
namespace {

// The process makes the ruleset, and the supervisor fills it through a copy of the descriptor.
Status fill_and_enforce(CallInjector& calls, HomePid pid, int ruleset, const Confinement& wanted,
                        HandledAccess handled) {
    auto process = open_pidfd(pid.value);
    auto copy = get_descriptor(process.get(), pid, ruleset);
    if (!copy) return fail_errno("pidfd_getfd");
    OMX_TRY(grant_all_but(copy.get(), pid, wanted, handled));
    calls.require("landlock_restrict_self", SYS_landlock_restrict_self, ruleset);
    return calls.status();
}

Status restrict_process(BorrowedThread& calls, HomePid pid, const Confinement& wanted, HandledAccess handled) {
    calls.require("prctl", SYS_prctl, PR_SET_NO_NEW_PRIVS, 1);
    if (!handled.files) return calls.status();
    calls.use_scratch_below_stack(sizeof handled);
    auto ruleset =
        calls.require("landlock_create_ruleset", SYS_landlock_create_ruleset, calls.put(handled), sizeof handled);
    OMX_TRY(calls.status());
    auto done = fill_and_enforce(calls, pid, static_cast<int>(ruleset), wanted, handled);
    calls.call(SYS_close, ruleset);
    return done;
}

}  // namespace

bool confines_programs(const Policy& policy) {
    for (const auto* layer : policy.layers())
        for (const auto& rule : layer->programs)
            if (!rule.words("deny-paths").empty() || !rule.words("deny-calls").empty()) return true;
    return false;
}

bool may_have_confined_itself(HomePid pid, const Steering& steering) {
    return !steering.confinement && prctl(PR_GET_NO_NEW_PRIVS, 0, 0, 0, 0) == 0 &&
           TaskStatus(pid).number("NoNewPrivs") == 1;
}

Result<bool> confine(DeputyInjector& injector, HomePid pid, const Confinement& wanted) {
    HomeTid tid(pid.value);
    auto handled = OMX_VALUE(access_handled_for(wanted));
    user_regs_struct regs{};
    if (!tracee::registers(tid, regs)) return false;
    auto instruction = is_64_bit(regs) ? tracee::syscall_instruction_in(tid) : std::nullopt;
    if (!instruction || TaskStatus(pid).has_filter_of_its_own())
        return fail("it is a 32-bit program, or filters its calls");
    BorrowedThread calls(injector, tid, *instruction);
    auto done = restrict_process(calls, pid, wanted, handled);
    if (!done && !calls.is_gone()) return std::unexpected(done.error());
    return !calls.is_gone();
}

bool is_denied(const Steering& steering, uint32_t nr, const CallArgs& args) {
    if (nr == SYS_execve || nr == SYS_execveat) return steering.denies_exec;
    return nr == SYS_socket && steering.denies_network && args[0] != AF_UNIX && args[0] != AF_NETLINK;
}

}  // namespace omx
