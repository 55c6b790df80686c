// Who is about to leave sends what big memory he has while he still runs (loader/pages/precopy.h), and stands still for the rest only.
#include <fcntl.h>
#include <linux/userfaultfd.h>
#include <sys/mman.h>
#include <sys/syscall.h>

#include <algorithm>

#include "loader/dump/capture.h"
#include "loader/os/task_status.h"
#include "remote/process/records/guest_process_memory.h"
#include "supervisor/forwarding/signals/home_threads.h"
#include "supervisor/links/node/old_copies.h"
#include "supervisor/migration/to_node/outgoing_migration.h"
#include "supervisor/process/blocked_calls/interrupted_calls.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/deputy_injector.h"

namespace omx {

// The journey of which the node speaks, if that hasn't been called off. Else rooms that it has, which may be full by now, go.
Departure* OutgoingMigration::awaits_rooms(HomePid pid, bool node_has_some) {
    auto p = table_.process(pid);
    if (old_copies_.has_old_copy(pid)) return nullptr;
    if (auto* d = p ? p->departure.get() : nullptr) {
        bool awaits_answer = !d->expected_there || d->precopy == Departure::Precopying::waits_for_pages;
        return d->state.phase() == MigrationPhase::setup || awaits_answer ? d : nullptr;
    }
    if (node_has_some && p && p->is_in_its_own_code() && !p->state.has_outdated_guest()) old_copies_.end_what_is_left(*p);
    if (node_has_some && !p) link_.send(FrameType::kill, 0, KillFrame{pid}), old_copies_.note_old_copy(pid);
    return nullptr;
}

void OutgoingMigration::on_held(const HeldFrame& held) {
    auto d = awaits_rooms(held.pid, true);
    if (!d || d->expected_there) return;
    d->other.holds(held);
    if (d->other.held.empty() && held.seed == d->other.seed) wait_for_turn(*table_.process(held.pid));
}

// The node has room for it. Only a thread of its own can make what watches its memory: at the next stop of the main one.
void OutgoingMigration::start_precopy(Process& p, bool stop_and_copy) {
    p.departure->has_rooms = true;
    auto& d = *p.departure;
    // A member of a group sends a round even so, because its relatives in that group wait for the end of its turn.
    stop_and_copy |= d.company->is_new_worker && (!d.other.family || d.company->all.size() == 1);
    if (stop_and_copy && !d.other.family) return send_ahead(p, Precopy::stop_and_copy(p.pid, d.other));
    auto lead = table_.thread(HomeTid(p.pid.value));
    if (stop_and_copy || !lead || p.stopped || lead->long_write || !lead->call.is_at_home() || TaskStatus(p.pid).has_ended()) {
        if (auto copy = d.other.family ? Precopy::stop_and_copy(p.pid, d.other) : fail("")) d.watch = std::move(*copy);
        return;
    }
    p.departure->precopy = Departure::Precopying::starts;
    lead->asleep = asleep(lead->tid);
    interrupt(*lead);
}

void OutgoingMigration::send_ahead(Process& p, Result<Precopy> watch) {
    if (!watch) return;
    p.departure->precopy = Departure::Precopying::goes_on;
    p.departure->watch = std::move(*watch);
    sending_.push_back(p.pid);
}

void OutgoingMigration::watch_memory(Thread& lead, int status) {
    auto& p = *lead.process;
    auto tid = lead.tid;
    auto& d = *p.departure;
    d.precopy = Departure::Precopying::no;
    UniqueFd userfault;
    auto instruction = tracee::syscall_instruction_in(tid);
    if (bool by_job_control = WSTOPSIG(status) != SIGTRAP; !by_job_control && instruction) {
        wait_on_at_home(lead);
        auto made = injector_.call_in_place(tid, *instruction, SYS_userfaultfd, {O_CLOEXEC | UFFD_USER_MODE_ONLY}, status);
        if (!made) return;
        if (*made >= 0) userfault = borrow_descriptor(lead, static_cast<int>(*made)).value_or(UniqueFd());
        if (*made >= 0 && !injector_.call_in_place(tid, *instruction, SYS_close, {static_cast<uint64_t>(*made)}, status)) return;
        if (lead.waits_on) lead.waits_on->sleeps = sleeps_of(tid).value_or(0);     // these stops were no waits of its own
    }
    send_ahead(p, Precopy::begin(p.pid, std::move(userfault), d.other));
    stop_to_leave(p);
    p.state.ask(Next::replay_stop, tid, status);
}

// In every turn of the loop. True: there is more to send at once.
bool OutgoingMigration::precopy(Process& p) {
    auto& d = *p.departure;
    auto next = d.watch->send_some(link_);
    d.bytes = d.watch->bytes();
    if (next != Precopy::Next::done) return next == Precopy::Next::at_once;
    if (d.state.phase() == MigrationPhase::dumping) {
        d.precopy = Departure::Precopying::no;
        d.watch->has_failed() ? stay(p, "its memory can't be read") : run_errands(p);
        return false;
    }
    auto to_come = d.watch->to_come();
    d.precopy = to_come.empty() ? Departure::Precopying::no : Departure::Precopying::waits_for_pages;
    if (!to_come.empty()) link_.send(FrameType::to_come, 0, ToComeFrame{p.pid, std::move(to_come)});
    stop_to_leave(p);
    leave_if_all_rest(p);
    return false;
}

}  // namespace omx
