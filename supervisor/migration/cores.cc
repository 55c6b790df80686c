// Who dies of a signal that leaves a core file comes home first (remote/migration/cores.cc). Its threads get their registers
// back and stand still; when all is in place the one that dies goes on, to the signal that waits for it, and this
// kernel does the rest. What must never be dumped is a deputy: its core would be no program's.
#include <sys/resource.h>

#include <algorithm>

#include "loader/procfs/proc_files.h"
#include "supervisor/migration/incoming_migration.h"
#include "supervisor/process/process_table.h"
#include "supervisor/session/node_session.h"
#include "supervisor/session/old_copies.h"

namespace omx {

// Then the deadly signal goes where its guest is, which comes home with it; and so do those behind it, or they would
// overtake it. Who has closed itself (PR_SET_DUMPABLE, 0) comes in vain: nobody but its kernel knows.
bool IncomingMigration::may_leave_core(Process& p, int signal) const {
    if (!session_.is_up() || p.image_on_its_way) return false;
    if (p.told_to_die || !leaves_core(signal)) return p.told_to_die;
    auto dir = ProcDir::open(p.pid);
    auto limits = dir ? dir->read_text("limits") : std::unexpected(dir.error());
    auto core = limits ? core_limit(*limits) : std::unexpected(limits.error());
    return p.told_to_die = core && core->allows();
}

// Of a deputy that is held at a deadly signal and can't be asked to close itself.
void leave_no_core(const DeputyProcess& p) {
    rlimit never{CoreLimit::kNever, CoreLimit::kNever};
    prlimit(p.pid.value, RLIMIT_CORE, &never, nullptr);
}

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

// Some of its threads are still in their deputy's code, which is no program's. Who is in a call that can't be left stays there.
bool dies_when_all_are_home(DeputyProcess& p, HomeTid tid, int signal) {
    auto stays_in_call = [](auto& t) { return t.second->call.runs_guest_call() && !may_be_left(*t.second); };
    if (!p.homecoming || p.homecoming->deadly || !leaves_core(signal) || std::ranges::any_of(p.threads, stays_in_call)) return false;
    p.homecoming->deadly = {tid, signal};
    leave_calls(p);
    return true;
}

// It can't come home: it has died of that on the node.
void IncomingMigration::die_without_core(Process& p) {
    p.dies_of = p.homecoming->image->pending.at(0).info.si_signo;
    p.homecoming.reset();
    old_copies_.send_kill(p);
}

}  // namespace omx
