#include "supervisor/rules/confinement.h"

#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>

#include "loader/os/task_status.h"
#include "remote/process/guest_process_memory.h"
#include "supervisor/calls/descriptors.h"
#include "supervisor/process/deputy_injector.h"
#include "supervisor/rules/landlock.h"

namespace omx {
namespace {

// Lets a stopped thread make calls with its signals blocked, and puts it back as it was.
class InjectedCalls {
public:
    InjectedCalls(DeputyInjector& injector, HomeTid tid, uint64_t instruction)
        : injector_(injector), tid_(tid), instruction_(instruction) {
        is_alive_ = tracee::registers(tid, before_) && tracee::signal_mask(tid, mask_) &&
                    tracee::set_signal_mask(tid, ~uint64_t{0});
    }
    ~InjectedCalls() {
        if (is_alive_ && tracee::set_registers(tid_, before_)) tracee::set_signal_mask(tid_, mask_);
    }
    InjectedCalls(const InjectedCalls&) = delete;
    InjectedCalls& operator=(const InjectedCalls&) = delete;

    Result<int> make(const char* name, uint64_t nr, uint64_t first, uint64_t second = 0) {
        auto call = before_;
        call.rip = instruction_, call.orig_rax = ~uint64_t{0};
        call.rax = nr, call.rdi = first, call.rsi = second, call.rdx = call.r10 = call.r8 = 0;
        is_alive_ = is_alive_ && injector_.make_call(tid_, call) && tracee::registers(tid_, call);
        int result = is_alive_ ? static_cast<int>(call.rax) : -ESRCH;
        return result < 0 ? fail_errno(name, -result) : Result<int>(result);
    }
    [[nodiscard]] bool is_alive() const { return is_alive_; }
    [[nodiscard]] uint64_t stack() const { return before_.rsp; }

private:
    DeputyInjector& injector_;
    HomeTid tid_;
    uint64_t instruction_, mask_ = 0;
    user_regs_struct before_{};
    bool is_alive_ = false;
};

// The process makes the ruleset, and the supervisor fills it through a copy of the descriptor.
Status fill_and_enforce(InjectedCalls& calls, HomePid pid, int ruleset, const Confinement& wanted,
                        HandledAccess handled) {
    UniqueFd process(static_cast<int>(syscall(SYS_pidfd_open, pid.value, 0)));
    auto copy = get_descriptor(process.get(), pid, ruleset);
    if (!copy) return fail_errno("pidfd_getfd");
    OMX_TRY(grant_all_but(copy.get(), pid, wanted, handled));
    OMX_TRY(calls.make("landlock_restrict_self", SYS_landlock_restrict_self, ruleset));
    return {};
}

Status restrict_process(InjectedCalls& calls, HomePid pid, const Confinement& wanted, HandledAccess handled) {
    OMX_TRY(calls.make("prctl", SYS_prctl, PR_SET_NO_NEW_PRIVS, 1));
    if (!handled.files) return {};
    ProcessMemory memory;
    memory.through(HomeTid(pid.value));
    auto at = calls.stack() - sizeof handled;
    if (!write_object(memory, at, handled)) return fail("its stack can't be written");
    auto ruleset = calls.make("landlock_create_ruleset", SYS_landlock_create_ruleset, at, sizeof handled);
    if (!ruleset) return std::unexpected(ruleset.error());
    auto done = fill_and_enforce(calls, pid, *ruleset, wanted, handled);
    OMX_TRY(calls.make("close", SYS_close, *ruleset));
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
    constexpr uint64_t k64BitCode = 0x33;
    HomeTid tid(pid.value);
    auto handled = access_handled_for(wanted);
    if (!handled) return std::unexpected(handled.error());
    user_regs_struct regs{};
    if (!tracee::registers(tid, regs)) return false;
    auto instruction = regs.cs == k64BitCode ? tracee::syscall_instruction_in(tid) : std::nullopt;
    if (!instruction || TaskStatus(pid).has_filter_of_its_own())
        return fail("it is a 32-bit program, or filters its calls");
    InjectedCalls calls(injector, tid, *instruction);
    auto done = restrict_process(calls, pid, wanted, *handled);
    if (!done && calls.is_alive()) return std::unexpected(done.error());
    return calls.is_alive();
}

bool is_denied(const Steering& steering, uint32_t nr, const CallArgs& args) {
    if (nr == SYS_execve || nr == SYS_execveat) return steering.denies_exec;
    return nr == SYS_socket && steering.denies_network && args[0] != AF_UNIX && args[0] != AF_NETLINK;
}

}  // namespace omx
