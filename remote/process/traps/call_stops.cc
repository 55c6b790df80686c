#include "remote/process/traps/call_stops.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/wait.h>

#include <algorithm>
#include <cstddef>
#include <utility>

#include "loader/os/task_status.h"
#include "loader/tracing/next_stop.h"
#include "loader/tracing/tracee.h"
#include "protocol/base/kernel_abi.h"

namespace omx {
namespace {

constexpr long kCallNumber = offsetof(user_regs_struct, orig_rax), kCallResult = offsetof(user_regs_struct, rax);

HomeTid thread_of(uint64_t id) { return HomeTid(static_cast<pid_t>(id & 0x7fffffff)); }

std::unexpected<Error> thread_is_gone() { return fail_errno("the thread has ended", ENOENT); }

bool has_stopped_or_ended(HomeTid tid) {
    siginfo_t info{};
    return waitid(P_PID, static_cast<id_t>(tid.value), &info, WEXITED | WNOWAIT | WNOHANG | __WALL) != 0 ||
           info.si_pid != 0 || TaskStatus(tid).has_ended();
}

// From the end of a call to the stop in which `held` was taken. All signals but SIGSTOP are blocked.
bool enter_again(HomeTid tid, user_regs_struct held, bool& has_met_sigstop) {
    rewind_call(held);
    if (!tracee::set_registers(tid, held)) return false;
    for (;;) {
        auto status = tracee::resume(tid) ? take_stop(tid) : std::nullopt;
        if (!status || tracee::event_of(*status) == PTRACE_EVENT_SECCOMP) return status.has_value();
        has_met_sigstop |= *status >> 8 == SIGSTOP;
    }
}

}  // namespace

Status add_descriptor(int listener, uint64_t id, int ours, int number) {
    seccomp_notif_addfd add{.id = id,
                            .flags = SECCOMP_ADDFD_FLAG_SETFD,
                            .srcfd = static_cast<uint32_t>(ours),
                            .newfd = static_cast<uint32_t>(number),
                            .newfd_flags = O_CLOEXEC};
    while (ioctl(listener, SECCOMP_IOCTL_NOTIF_ADDFD, &add) < 0)
        if (errno != EINTR) return fail_errno(fmt::format("descriptor {}", number));
    return {};
}

std::optional<seccomp_notif> CallStops::on_stop(HomeTid tid, int status, int request) {
    auto& thread = threads_[tid];
    auto before = std::exchange(thread, {});
    if (tracee::event_of(status) != PTRACE_EVENT_SECCOMP) {
        user_regs_struct regs{};
        if (before.skipped_to && tracee::registers(tid, regs) && regs.rip == before.skipped_to &&
            regs.orig_rax == ~uint64_t{0})
            tracee::request(PTRACE_POKEUSER, tid, kCallNumber, before.nr);
        return std::nullopt;
    }
    __ptrace_syscall_info info{};
    if (ptrace(PTRACE_GET_SYSCALL_INFO, tid.value, sizeof info, &info) <= 0 || info.seccomp.ret_data != kMark)
        return std::nullopt;
    thread = {.id = ++last_id_ << 32 | static_cast<uint32_t>(tid.value),
              .nr = static_cast<int>(info.seccomp.nr),
              .request = request,
              .site = info.instruction_pointer,
              .is_interrupted = before.is_interrupted};
    seccomp_notif call{.id = thread.id, .pid = static_cast<uint32_t>(tid.value), .flags = 0, .data = {}};
    call.data.nr = thread.nr;
    call.data.instruction_pointer = info.instruction_pointer;
    std::ranges::copy(info.seccomp.args, call.data.args);
    return call;
}

bool CallStops::is_held(uint64_t id) const {
    auto found = threads_.find(thread_of(id));
    return found != threads_.end() && found->second.id == id;
}

// The kernel skips a call whose number is -1, but restarts only one that has a number. So that is put back if the
// thread stops right behind the call, which a restart code makes sure of.
bool CallStops::answer(uint64_t id, int64_t result) {
    auto tid = thread_of(id);
    if (!is_held(id) || !tracee::request(PTRACE_POKEUSER, tid, kCallNumber, -1) ||
        !tracee::request(PTRACE_POKEUSER, tid, kCallResult, result))
        return false;
    auto& thread = threads_.at(tid);
    bool restarts = result <= -abi::kErestartSys && result >= -abi::kErestartBlock;
    thread.skipped_to = thread.site;
    thread.is_interrupted |= restarts;
    return proceed(id);
}

bool CallStops::proceed(uint64_t id) {
    auto tid = thread_of(id);
    if (!is_held(id)) return false;
    auto& thread = threads_.at(tid);
    thread.id = 0;
    if (thread.is_interrupted) tracee::interrupt(tid);
    return tracee::request(thread.request, tid);
}

// The thread makes kInstallCall in place of its own, and then its own again, up to the same stop.
Status CallStops::install(uint64_t id, int ours, int number) {
    auto tid = thread_of(id);
    user_regs_struct held{};
    uint64_t mask = 0;
    if (!is_held(id) || !tracee::registers(tid, held) || !tracee::signal_mask(tid, mask) ||
        !tracee::set_signal_mask(tid, ~uint64_t{0}))
        return thread_is_gone();
    bool has_met_sigstop = false;
    for (;;) {
        if (!tracee::request(PTRACE_POKEUSER, tid, kCallNumber, kInstallCall) || !tracee::resume_to_syscall_stop(tid))
            return thread_is_gone();
        auto installed = serve_install(tid, ours, number);
        if (!take_stop(tid) || !enter_again(tid, held, has_met_sigstop)) return thread_is_gone();
        // A pending interrupt has ended the notification, and is consumed now.
        if (!installed && (installed.error().code == ENOENT || installed.error().code == ESRCH)) continue;
        tracee::set_signal_mask(tid, mask);
        if (has_met_sigstop) kill(tid.value, SIGSTOP);
        return installed;
    }
}

Status CallStops::serve_install(HomeTid tid, int ours, int number) const {
    // No descriptor tells of a stop. An interrupted notification is usually gone before the poll can see it.
    constexpr timespec kLook{0, 200'000};
    for (;;) {
        pollfd waiting{listener_, POLLIN, 0};
        seccomp_notif call{};
        if (ppoll(&waiting, 1, &kLook, nullptr) != 1 || !(waiting.revents & POLLIN) ||
            ioctl(listener_, SECCOMP_IOCTL_NOTIF_RECV, &call) != 0) {
            if (has_stopped_or_ended(tid)) return thread_is_gone();
            continue;
        }
        bool is_ours = std::cmp_equal(call.pid, tid.value);
        auto installed = is_ours ? add_descriptor(listener_, call.id, ours, number) : Status();
        seccomp_notif_resp response{.id = call.id, .val = 0, .error = -ENOSYS, .flags = 0};
        while (ioctl(listener_, SECCOMP_IOCTL_NOTIF_SEND, &response) != 0 && errno == EINTR) {
        }
        if (is_ours) return installed;
    }
}

}  // namespace omx
