// A process that comes home: what the kernel keeps for it besides memory and threads.
#include <sys/mman.h>
#include <sys/syscall.h>

#include <csignal>

#include "loader/image/protection_keys.h"
#include "loader/image/region_calls.h"
#include "loader/os/task_status.h"
#include "supervisor/migration/to_home/incoming_migration.h"
#include "supervisor/process/records/process_table.h"

namespace omx {

namespace {
using Ops = std::vector<SlotOp>;
constexpr uint32_t kMseal = 462;                                 // Linux 6.10
}  // namespace

void plan_traits(DeputyProcess& p) {
    auto& h = *p.homecoming;
    if (has_protection_keys()) {  // also if it has none: its deputy has those that it left with
        plan_ops(h, ops_for(giving_regions_their_keys(*h.image)));
        plan_ops(h, ops_for(giving_back_other_keys(*h.image)));
    }
    // Locks and seals change no content, so a process that cannot stay on its node is not given up for them.
    uint32_t if_forced = h.may_stay() ? 0 : OMX_OP_MAY_FAIL;
    Ops ops;
    for (auto& g : h.image->regions) {
        if (g.kind == RegionKind::vdso) continue;
        for (const auto& call : calls_for_traits(g)) {
            // Without guard pages in this kernel the C library, too, would have used an inaccessible mapping.
            bool lacks_guards =
                call.nr == SYS_madvise && call.args[2] == kGuardInstall && madvise(nullptr, 0, kGuardInstall) < 0;
            append_ops(ops, {lacks_guards ? protecting_region(g, PROT_NONE) : call},
                       call.nr == SYS_mlock2 ? if_forced : 0);
        }
    }
    append_ops(ops, locking_future_memory(*h.image), if_forced);
    // Behind everything else: no mapping of it can be changed from then on.
    for (auto& g : h.image->regions)
        if (g.traits & trait::sealed) ops.push_back(op(kMseal, {g.start, g.end - g.start, 0}, if_forced));
    plan_ops(h, std::move(ops));
}

// A handler that is for one signal only (SA_RESETHAND) has been used up on the node, where its signal came.
void IncomingMigration::plan_actions(Process& p) {
    auto& h = *p.homecoming;
    auto& lead = *table_.thread(h.lead);
    uint64_t used_up = TaskStatus(h.lead).mask("SigCgt") & ~h.image->handled & ~(uint64_t{1} << (SIGTRAP - 1));
    for (uint64_t signal = 1; signal <= 64; signal++) {
        if (!(used_up >> (signal - 1) & 1)) continue;
        constexpr uint64_t mask_bytes = sizeof(SignalAction::mask);
        h.work.push_back([&lead, signal] { return Ops{op(SYS_rt_sigaction, {signal, 0, own_place(lead), mask_bytes})}; });
        h.work.push_back([&lead, signal] {
            SignalAction action;
            std::memcpy(&action, in_slot(lead, own_place(lead), sizeof action), sizeof action);
            action.handler = 0;
            return Ops{op(SYS_rt_sigaction, {signal, own_data(lead, &action, sizeof action), 0, mask_bytes})};
        });
    }
}

}  // namespace omx
