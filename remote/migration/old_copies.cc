// Ends the copy of a process that lives on at home.
//
// When a thread exits, the kernel marks the robust mutexes that it holds as "owner died" and clears its exit word. In
// shared memory, other processes and home would see both. Nothing else needs to be prevented: a thread at rest has no
// waiters on a PI futex, because they share its memory and are at rest too, and SEM_UNDO belongs to the deputy.
#include <linux/futex.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "remote/forwarding/signals/signal_delivery.h"
#include "remote/migration/migration_source.h"
#include "remote/process/records/guest_calls.h"
#include "remote/process/records/homing.h"

namespace omx {

namespace {

// For a thread that is still being built up and can't make calls. An empty list is one whose head points to itself.
void empty_robust_list(ProcessMemory& memory, HomeTid tid) {
    uint64_t head = 0;
    size_t bytes = 0;
    if (syscall(SYS_get_robust_list, tid.value, &head, &bytes) != 0 || head == 0) return;
    const std::array<uint64_t, 3> empty{head, 0, 0};
    static_assert(sizeof empty == sizeof(robust_list_head));
    memory.write(GuestAddr(head), std::as_bytes(std::span(empty)));
}

}  // namespace

void MigrationSource::on_kill_old_copy(const KillFrame& frame) {
    if (auto* p = guests_.process(frame.pid); p && (p->homing || p->arrival)) cancel_exit_effects(*p);
    signals_.on_kill(frame);
}

void MigrationSource::cancel_exit_effects(Process& p) {
    // The exit word of a vfork child is in its parent's memory, where it has to be cleared.
    if (p.killed || p.lender.value || p.threads.empty() || shared_memory_of(p.pid).empty()) return;
    const SystemCalls calls{{SYS_set_robust_list, {0, sizeof(robust_list_head)}}, {SYS_set_tid_address, {0}}};
    p.memory.through(HomeTid(*p.threads.begin()));
    const bool at_rest = p.stage == Process::Stage::running;
    for (const pid_t tid : p.threads)
        if (!at_rest || injector_for(HomeTid(tid), p).call_all(calls).back() < 0)
            empty_robust_list(p.memory, HomeTid(tid));
}

}  // namespace omx
