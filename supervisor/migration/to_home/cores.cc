// Who dies of a signal that leaves a core file comes home first (remote/migration/cores.cc). Its threads get their registers
// back and stand still; when all is in place the one that dies goes on, to the signal that waits for it, and this
// kernel does the rest. What must never be dumped is a deputy: its core would be no program's.
#include <sys/resource.h>

#include <algorithm>

#include "loader/procfs/proc_files.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/links/node/old_copies.h"
#include "supervisor/migration/to_home/incoming_migration.h"
#include "supervisor/process/records/process_table.h"

namespace omx {

// The signal must find its default action here too. The node's kernel has made it so where a fault met a thread that
// ignored it, or a handler that is for once only.
Status IncomingMigration::plan_death(Process& p) {
    auto& h = *p.homecoming;
    auto& pending = h.image->pending;
    bool one = pending.size() == 1 && pending[0].tid == h.dies && leaves_core(pending[0].info.si_signo);
    if (!one || !h.state_of(h.dies)) return fail("the node sent somebody home to die who can't");
    int signal = pending[0].info.si_signo;
    h.state_of(h.dies)->blocked = ~(uint64_t{1} << (signal - 1));
    if (signal == SIGTRAP) p.trap_action.reset();
    h.work.push_back([this, &h, signal]() -> Result<std::vector<SlotOp>> {
        SignalAction by_default;
        auto at = own_data(*table_.thread(h.lead), &by_default, sizeof by_default);
        return std::vector{op(SYS_rt_sigaction, {static_cast<uint64_t>(signal), at, 0, sizeof by_default.mask})};
    });
    return {};
}

// It can't come home: it has died of that on the node.
void IncomingMigration::die_without_core(Process& p) {
    p.state.doom({.status = p.homecoming->image->pending.at(0).info.si_signo});
    p.end_homecoming();
    old_copies_.send_kill(p);
}

}  // namespace omx
