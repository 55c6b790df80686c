// Who was asked home and can't come goes on on its node (remote/migration/stays.cc): until the last of its memory is here the node
// still has all of it.
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>

#include <algorithm>

#include "loader/image/image_check.h"
#include "loader/os/task_status.h"
#include "loader/vdso/node_vdso.h"
#include "remote/process/records/guest_process_memory.h"
#include "supervisor/base/options/reasons.h"
#include "supervisor/forwarding/signals/signal_router.h"
#include "supervisor/forwarding/syscalls/left_calls.h"
#include "supervisor/forwarding/syscalls/syscall_server.h"
#include "supervisor/links/node/old_copies.h"
#include "supervisor/migration/from_checkpoint/recovery.h"
#include "supervisor/migration/to_home/incoming_migration.h"
#include "supervisor/migration/to_node/deferred_work.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/deputy_injector.h"

namespace omx {

// It may have been on its way for a call that only home can make: then it ends.
void IncomingMigration::cannot_come_home(Process& p, const Reason& why) {
    auto& h = *p.homecoming;
    if (h.is_recovery) return recovery_.on_failure(p, why.text);
    if (h.dies.value) return die_without_core(p);
    if (h.may_stay()) return abort(p, why);
    p.state.doom({fmt::format("{} can't come home ({}): {}", p.program, h.reason.text, why.text)});
    p.end_homecoming();
    old_copies_.send_kill(p);
}

void IncomingMigration::abort(Process& p, const Reason& why) {
    auto& h = *p.homecoming;
    h.state.advance(MigrationPhase::aborting);
    h.stays = why;
    h.dies = {};
    leave_calls(p);
    stay_there(p);
}

// The vDSO goes back to where it was: where it is now the program may map something of its own, and its maps would show both.
static std::vector<SlotOp> empty_again(const DeputyProcess& p, const Homecoming& h) {
    auto maps = maps_of(p.pid);
    if (maps.empty()) return p.emptying;                           // It is non-dumpable still, so nothing has been mapped.
    auto vdso = std::ranges::find(maps, "[vdso]", &MapsEntry::path);
    bool moved = h.vdso_was && vdso != maps.end() && vdso->start == h.vdso_at;
    std::vector<AddressRange> kept;
    for (auto& e : maps)
        if (e.end <= kUserEnd && (e.path == "[stack]" || (!moved && e.path.starts_with("[v")))) kept.push_back({e.start, e.end});
    if (!moved) return emptying(std::move(kept), *h.image);
    uint64_t first = h.vdso_was + static_cast<uint64_t>(node_vdso().pieces.front().at);
    kept.push_back({first, first + node_vdso().bytes});
    auto ops = moving_vdso(h.vdso_at, h.vdso_was);
    std::ranges::move(emptying(std::move(kept), *h.image), std::back_inserter(ops));
    return ops;
}

// When no thread is in a call here any more but in such as can't be left: those its guest makes again, and has their answers.
// What the others have brought goes to the node. What has been mapped is undone, as when a process has left
// home.
void IncomingMigration::stay_there(Process& p) {
    auto is_busy = [](auto& t) { return t.second->call.is_posted() && !goes_on_alone(*t.second); };
    if (std::ranges::any_of(p.threads, is_busy)) return;
    if (auto lead = table_.thread(p.homecoming->lead); lead && !lead->call.has_ended() && !p.homecoming->temporary_descriptors.empty()) {
        std::vector<SlotOp> closes;
        for (int number : p.homecoming->temporary_descriptors) closes.push_back(op(SYS_close, {static_cast<uint64_t>(number)}));
        return lead->call.is_idle() ? injector_.post_ours(*lead, closes) : void();
    }
    take_up_writes(p, injector_);
    for (auto& [tid, t] : p.threads)
        if (t->call.is_posted()) t->call.outlive_migration();
    auto h = p.end_homecoming();
    if (h->image && !h->is_relay()) p.emptying = empty_again(p, *h);
    if (h->opened) p.emptying.push_back(op(SYS_prctl, {PR_SET_DUMPABLE, 0}));
    if (h->files_before) prlimit(p.pid.value, RLIMIT_NOFILE, &*h->files_before, nullptr);
    if (auto lead = table_.thread(h->lead)) stop_cpu_timers_again(*lead, *h);
    p.coming_ahead.reset();
    p.remote_cpu.roll_back();
    bool moved_on = h->is_relay(), was_migration = !h->is_checkpoint() && !p.state.is_guest_gone();
    if (was_migration && !moved_on) p.state.set_goal(Goal::none), p.state.cancel_detach();
    if (moved_on && p.state.goal() == Goal::other_node) p.state.set_goal(Goal::none);
    if (was_migration)
        p.why = h->stays.with_prefix(h->stays.cause == Cause::called_off ? ""
                                     : moved_on                          ? "it can't go to another node: "
                                                                         : "it can't come home: ");
    registry_.resume(p, Resumption::stayed_on_node);
    for (auto& [tid, t] : p.threads) {
        t->sleeps_until.reset();
        t->call.drop_queued();                                     // it hadn't begun
        t->call.take_leave_request();                              // it was over before that
        if (auto more = std::exchange(t->blocked_for_call, 0)) t->new_mask = TaskStatus(tid).mask("SigBlk") & ~more;
    }
    signals_.tell_of_signals(p, h->signals);                                 // before the answers that they have interrupted
    for (auto& [tid, t] : p.threads) syscalls_.send_kept_reply(*t, h->signals);
    if (p.stopped) link_.send(FrameType::freeze, 0, FreezeFrame{p.pid, true});
    link_.send(FrameType::stays, 0, KillFrame{p.pid});
    for (auto& [tid, t] : p.threads)
        if (t->call.is_idle()) syscalls_.run_waiting(*t);
    if (p.stopped)                                                 // its deputy has worked for the journey all the same
        for (auto& [tid, t] : p.threads) interrupt(*t);
}

}  // namespace omx
