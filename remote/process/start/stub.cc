#include "remote/process/start/stub.h"
#include "loader/tracing/bare_call.h"
#include "protocol/base/kernel_abi.h"
#include "loader/tracing/tracee.h"
#include "protocol/base/descriptor_io.h"
#include "protocol/base/pidfd.h"
#include <array>
#include <fcntl.h>
#include <linux/capability.h>
#include <sys/wait.h>

namespace omx {
namespace {

// The stub's last words if something fails; the worker says them for it. It has no memory of its own to speak from.
constexpr int kNoFilter = 101, kNoExec = 102, kNoStart = 103;

// Signal handlers end with exec; ignored signals would stay ignored, and the worker ignores two (session.cc).
void reset_signals() {
    std::array<uint64_t, 4> default_action{};
    for (int signal : {SIGPIPE, SIGXFSZ}) bare_call(SYS_rt_sigaction, signal, default_action.data(), 0, 8);
    uint64_t none = 0;
    bare_call(SYS_rt_sigprocmask, SIG_SETMASK, &none, 0, 8);
}

void drop_all_capabilities() {
    __user_cap_header_struct head{_LINUX_CAPABILITY_VERSION_3, 0};
    std::array<__user_cap_data_struct, 2> none{};
    bare_call(SYS_capset, &head, none.data());
}

// Runs in the new process, but in the worker's memory, at the same time as the worker: so without libc, whose errno is
// the worker's. `go` is readable when the worker has seized us.
int become_stub(void* argument) {
    auto& birth = *static_cast<StubBirth*>(argument);
    char byte;
    if (bare_call(SYS_read, birth.go, &byte, 1) != 1) return kNoStart;
    if (bare_call(SYS_close_range, 0, ~0u, 0) < 0) return kNoStart;
    if (birth.has_own_session) bare_call(SYS_setsid);
    reset_signals();
    drop_all_capabilities();
    static const char path[] = "/stub";
    static const char* const argv[] = {path, nullptr};
    static const char* const envp[] = {nullptr};
    long listener = bare_call(SYS_seccomp, SECCOMP_SET_MODE_FILTER, birth.flags, &birth.filter);
    if (listener < 0) return kNoFilter;
    // From here on every call is trapped. The listener's number travels in an argument that execve has no use for.
    bare_call(SYS_execve, path, argv, envp, listener);
    return kNoExec;
}

}  // namespace

void kill_and_reap(pid_t pid) {
    kill(pid, SIGKILL);
    for (int status = 0; TEMP_FAILURE_RETRY(waitpid(pid, &status, __WALL)) > 0 && WIFSTOPPED(status);) {}
}

// To copy the worker's page tables, and then every page that either of the two writes, would take longer than all the rest.
Result<std::unique_ptr<StubBirth>> fork_stub(const NewIds& ids, int ns_last_pid, const FilterProgram& program, bool uses_stops,
                                             bool in_our_memory, bool has_own_session) {
    auto [reader, writer] = OMX_VALUE(make_pipe());
    auto birth = std::make_unique<StubBirth>();
    birth->go = reader.get(), birth->has_own_session = has_own_session;
    birth->flags = SECCOMP_FILTER_FLAG_NEW_LISTENER | (uses_stops ? 0 : abi::kSeccompWaitKillableRecv);
    birth->filter = {static_cast<unsigned short>(program.size()), const_cast<sock_filter*>(program.data())};
    ProcessStart start{become_stub, birth.get(), birth->stack, in_our_memory};
    OMX_TRY(ids.pid_namespace ? ids.pid_namespace->start_member(start, ids.outer, ids.inner) : ids.choose(ns_last_pid));
    pid_t child = ids.pid_namespace ? ids.outer : start_process(start, ids.inner == 1 ? PidNamespace::kCloneFlags : 0);
    if (child < 0) return fail_errno("this node can't make another process");
    auto give_up = [&](std::string why) { kill_and_reap(child); return fail(std::move(why)); };
    if (child != ids.outer)
        return give_up(fmt::format("this node can't give a process the number {} (it is taken)", ids.outer));
    if (!tracee::seize_guest(HomeTid(child))) return give_up(fmt::format("can't trace the stub: {}", strerror(errno)));
    if (write(writer.get(), "", 1) != 1) return give_up("can't start the stub");
    return birth;
}

Result<std::shared_ptr<Listener>> take_listener(HomePid pid, const user_regs_struct& regs, bool sync_wake_up, bool uses_stops) {
    auto pidfd = open_pidfd(pid.value);
    if (!pidfd) return fail_errno("pidfd_open of the stub");
    UniqueFd fd(static_cast<int>(syscall(SYS_pidfd_getfd, pidfd.get(), regs.r10, 0)));
    if (!fd) return fail_errno("can't take the stub's listener");
    fcntl(fd.get(), F_SETFD, FD_CLOEXEC);
    return std::make_shared<Listener>(std::move(fd), sync_wake_up, uses_stops);
}

}  // namespace omx
