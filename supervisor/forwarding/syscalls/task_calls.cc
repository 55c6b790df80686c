// Begins the calls that create and end tasks. Lifecycle follows what comes of them.
#include "supervisor/forwarding/syscalls/task_calls.h"

#include <sys/syscall.h>
#include <atomic>

#include "protocol/syscalls/judges.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/base/os/spare_descriptors.h"
#include "supervisor/forwarding/signals/forced_exit.h"
#include "supervisor/forwarding/syscalls/syscall_server.h"
#include "supervisor/links/node/job_report.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/deputy_injector.h"

namespace omx {

static SlotOp process_clone_op(DeputyThread& t, uint64_t flags) {
    // The home half is always forked without shared memory (F9): what the guests share, they share on the node.
    constexpr uint64_t at_home = CSIGNAL | CLONE_PARENT | CLONE_FS | CLONE_FILES | CLONE_SYSVSEM | CLONE_IO |
                                 CLONE_SIGHAND | CLONE_PIDFD | CLONE_CLEAR_SIGHAND | kNamespacesOfHome;
    uint64_t kept = flags & (flags & CLONE_PIDFD ? at_home | CLONE_DETACHED : at_home);  // refused together
    uint64_t pidfd = own_place(t) + offsetof(ProcessClone, pidfd);
    ProcessClone data{.args = {.flags = kept & ~uint64_t{CSIGNAL}, .pidfd = pidfd, .exit_signal = kept & CSIGNAL}};
    uint64_t at = own_data(t, &data, sizeof data);
    if (kept & CLONE_CLEAR_SIGHAND) return op(SYS_clone3, {at, sizeof data.args}, OMX_OP_NEW_PROCESS);
    return op(SYS_clone, {kept, 0, pidfd}, OMX_OP_NEW_PROCESS);
}

// None: there is no room for another one.
static std::vector<SlotOp> clone_ops(DeputyThread& t, const CallHead& head, ActiveCall& active) {
    uint64_t flags = head.args[0];
    if (!(flags & CLONE_THREAD) && !can_spare_descriptor(WantedFor::process)) return {};
    if (!(flags & CLONE_THREAD)) return {process_clone_op(t, flags)};
    if (!(flags & CLONE_SIGHAND)) return {op(SYS_clone, {CLONE_THREAD})};  // EINVAL
    auto& slots = *t.process->slots;
    active.child_slot = slots.take_slot();
    if (!active.child_slot) return {};
    auto ops = slots.growth_for(*active.child_slot);
    uint64_t flags_at_home = CLONE_VM | CLONE_FS | CLONE_FILES | CLONE_SIGHAND | CLONE_THREAD | CLONE_SYSVSEM;
    active.guest_op = static_cast<unsigned>(ops.size());
    // A new thread needs neither stack nor TLS at home. Its slot travels in the sixth argument, which clone ignores.
    ops.push_back(op(SYS_clone, {flags_at_home, 0, 0, 0, 0, SlotMemory::slot_address(*active.child_slot).value},
                     OMX_OP_NEW_THREAD));
    return ops;
}

void SyscallServer::start_clone(Thread& t, const CallHead& head, const CallOrigin& from) {
    auto active = call_without_buffers(head, from);
    auto ops = clone_ops(t, head, active);
    if (ops.empty()) return answer_without_deputy(head, from, {.result = -EAGAIN});
    if (setup_.trace_file) active.text = fmt::format("clone({:#x})", head.args[0]);
    // A new process takes over what is left of `emptying`: none of that may be under way while the kernel copies its
    // parent.
    auto lead = active.child_slot ? nullptr : table_.thread(HomeTid(t.process->pid.value));
    bool is_at_it = lead && lead->call.is_posted() && lead->call.has_errand();
    uint32_t unwatched = OMX_POSTED_ASYNC;
    bool is_done = is_at_it &&
                   std::atomic_ref(t.process->slots->slot(lead->slot).state)
                       .compare_exchange_strong(unwatched, OMX_POSTED_WATCHED) &&
                   injector_.wait_inline(*lead, 50'000);
    t.call.begin(std::move(active));
    injector_.post(t, ops, true);
    if (is_done) collect(*lead);
}

void SyscallServer::start_thread_exit(Thread& t, const CallHead& head, const CallOrigin& from) {
    if (setup_.trace_file) report_.trace(t.tid, fmt::format("exit({})", head.args[0]), head.nr, 0, "deputy");
    t.call.begin(call_without_buffers(head, from));
    t.exit_expected = true;
    auto tid = t.tid;
    injector_.post(t, {op(SYS_exit, {exit_code_of(*t.process, head.args[0])})}, true);
    see_it_end(tid);
}

// Its guest doesn't wait for that: what comes next must find it ended (C1), and reaped, or /proc lists it; but a main
// thread isn't before all others.
void SyscallServer::see_it_end(HomeTid tid) {
    injector_.wait_for_deputy(tid, [](const Thread& t) {
        return t.call.is_posted() || (t.call.has_ended() && t.tid.value != t.process->pid.value);
    });
}

}  // namespace omx
