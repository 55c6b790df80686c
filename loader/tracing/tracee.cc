#include "loader/tracing/tracee.h"

#include <fcntl.h>
#include <sys/ptrace.h>
#include <sys/wait.h>
#include <unistd.h>

#include "loader/procfs/maps.h"
#include "loader/tracing/next_stop.h"
#include "loader/os/task_status.h"
#include "loader/os/vdso_symbols.h"
#include "protocol/base/unique_fd.h"

namespace omx::tracee {

namespace {
bool request(__ptrace_request what, HomeTid tid, const void* address, const void* data) {
    return ptrace(what, tid.value, address, data) == 0;
}
constexpr long kOptions = PTRACE_O_TRACECLONE | PTRACE_O_TRACEFORK | PTRACE_O_TRACEVFORK | PTRACE_O_TRACEEXEC |
                          PTRACE_O_TRACEEXIT | PTRACE_O_TRACESYSGOOD;
const void* number(long n) { return reinterpret_cast<const void*>(n); }
}  // namespace

Status seize(HomePid pid) {
    if (!request(PTRACE_SEIZE, HomeTid(pid.value), nullptr, number(kOptions)))
        return fail_errno(
            fmt::format("can't trace process {} (is it traced already, or does Yama forbid it?)", pid.value));
    return {};
}

bool seize_deputy(HomeTid t) { return request(PTRACE_SEIZE, t, nullptr, number(kOptions | PTRACE_O_EXITKILL)); }

bool die_with_supervisor(HomeTid t, bool die) {
    return request(PTRACE_SETOPTIONS, t, nullptr, number(kOptions | (die ? PTRACE_O_EXITKILL : 0)));
}

bool resume(HomeTid t, int signal) { return request(PTRACE_CONT, t, nullptr, number(signal)); }
bool resume_to_syscall_stop(HomeTid t, int signal) { return request(PTRACE_SYSCALL, t, nullptr, number(signal)); }
bool listen(HomeTid t) { return request(PTRACE_LISTEN, t, nullptr, nullptr); }
bool interrupt(HomeTid t) { return request(PTRACE_INTERRUPT, t, nullptr, nullptr); }
bool registers(HomeTid t, user_regs_struct& r) { return request(PTRACE_GETREGS, t, nullptr, &r); }
bool set_registers(HomeTid t, const user_regs_struct& r) { return request(PTRACE_SETREGS, t, nullptr, &r); }
bool signal_info(HomeTid t, siginfo_t& i) { return request(PTRACE_GETSIGINFO, t, nullptr, &i); }
bool event_message(HomeTid t, unsigned long& m) { return request(PTRACE_GETEVENTMSG, t, nullptr, &m); }
bool signal_mask(HomeTid t, uint64_t& m) { return request(PTRACE_GETSIGMASK, t, number(sizeof m), &m); }
bool set_signal_mask(HomeTid t, uint64_t m) { return request(PTRACE_SETSIGMASK, t, number(sizeof m), &m); }
bool detach(HomeTid t) { return request(PTRACE_DETACH, t, nullptr, nullptr); }
bool is_ours(HomeTid t) { return TaskStatus(t).number("TracerPid") == static_cast<uint64_t>(getpid()); }

bool is_closed(HomeTid t) {
    UniqueFd memory(open(fmt::format("/proc/{}/mem", t.value).c_str(), O_RDWR | O_CLOEXEC));
    return !memory && (errno == EACCES || errno == EPERM);
}

bool intercepts_own_calls(HomeTid t) {
    constexpr auto kGetDispatchConfig = static_cast<__ptrace_request>(0x4211);
    struct { uint64_t mode, selector, offset, length; } config{};
    return request(kGetDispatchConfig, t, number(sizeof config), &config) && config.mode != 0;
}

// SIGKILL takes a thread out of any stop, and on to the one at its exit: that may be the one from which we have let it go on.
bool wait_stop(HomeTid t, int& status) {
    auto stop = take_stop(t);
    status = stop.value_or(W_STOPCODE(SIGTRAP | PTRACE_EVENT_EXIT << 8));
    return stop || is_ours(t);
}

std::optional<uint64_t> syscall_offset_in_vdso() {
    static const auto offset = system_call_in(own_vdso());
    return offset;
}

uint64_t syscall_instruction_at(uint64_t vdso) {
    auto offset = syscall_offset_in_vdso();
    return vdso && offset ? vdso + *offset : 0;
}

std::optional<uint64_t> syscall_instruction_in(HomeTid tid) {
    auto offset = syscall_offset_in_vdso();
    for (auto& e : maps_of(tid))
        if (e.is_vdso() && offset) return e.start + *offset;
    return std::nullopt;
}

}  // namespace omx::tracee
