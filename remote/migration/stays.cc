// Home has no room for somebody whom it has asked to come, or who has been captured to no avail: he goes on here as he stood
// (supervisor/migration/to_home/stays.cc is home's half).
#include <algorithm>
#include <iterator>

#include "protocol/base/kernel_abi.h"
#include "remote/forwarding/signals/signal_delivery.h"
#include "remote/forwarding/syscalls/syscall_forwarder.h"
#include "remote/forwarding/time/timekeeper.h"
#include "remote/migration/migration_source.h"
#include "remote/process/records/guest_injector.h"
#include "remote/process/records/guest_registry.h"
#include "remote/process/records/homing.h"

namespace omx {

// Of who stays: as home has answered it, or as that call ends which never began there.
static void end_left_call(GuestThread& t, user_regs_struct& regs) {
    if (auto answer = t.call.kept_reply()) {
        // 516 would resume a wait that this thread never had: see interrupt_call.
        if (answer->restart == abi::kErestartBlock) answer->restart = abi::kErestartNoHand;
        t.goes_on_waiting = answer->restart != 0;
        auto nr = static_cast<uint32_t>(regs.orig_rax);
        take_answer(answer, regs);
        return enter_rest(t, nr, regs);
    }
    end_what_never_began(t, regs);
}

// Whoever had left a call has what that has brought meanwhile, or makes it again, as behind SIGSTOP and SIGCONT.
void MigrationSource::on_stays(const KillFrame& frame) {
    auto p = guests_.process(frame.pid);
    if (!p || p->killed || !p->homing || p->homing->state.phase() < MigrationPhase::mapping) return;
    std::erase(sending_, p->pid);
    bool asked = !p->homing->stood.empty();                    // else it came to nothing before that
    if (asked) {
        auto newer = std::exchange(p->signals, std::move(p->homing->signals));
        std::ranges::move(newer, std::back_inserter(p->signals));
    }
    for (auto& [tid, regs, blocked] : p->homing->stood) {
        if (auto t = guests_.thread(tid)) end_left_call(*t, regs);
        tracee::set_registers(tid, regs);
        tracee::set_signal_mask(tid, blocked);
    }
    auto then = std::move(p->homing->then);
    const std::vector resting(p->threads.begin(), p->threads.end());
    stays_behind(*p, then.has_value());
    bool frozen = std::exchange(p->frozen, p->frozen || then);     // not an instruction of it may run before it is home
    for (pid_t tid : resting) {
        auto& t = *guests_.thread(HomeTid(tid));
        t.call.end();
        t.temporary_mask.reset(), t.lazy_mapping.reset();        // of calls that it makes again
        note_made_again(t, true);
        auto later = std::ssize(p->signals);
        for (auto& signal : std::exchange(t.undelivered, {})) signals_.on_signal({p->pid, signal.tid, signal.info});
        std::ranges::rotate(p->signals, p->signals.begin() + later);
        signals_.wait_again(t);
        if (!timekeeper_.resumes_sleep(t)) injector_.resume(t);
    }
    p->frozen = frozen;
    registry_.resume(*p, Resumption::stayed_on_node);
    if (then) bring_home(*p, then->first, then->second);
}

}  // namespace omx
