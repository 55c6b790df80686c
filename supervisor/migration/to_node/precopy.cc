// The pre-copy of a process that leaves home (loader/pages/precopy.h).
#include <fcntl.h>
#include <linux/userfaultfd.h>
#include <sys/syscall.h>

#include "loader/os/task_status.h"
#include "supervisor/forwarding/signals/home_threads.h"
#include "supervisor/links/node/old_copies.h"
#include "supervisor/migration/to_node/outgoing_migration.h"
#include "supervisor/process/blocked_calls/interrupted_calls.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/deputy_injector.h"

namespace omx {

// The migration of which the node speaks. If that has been called off, the node is told to drop its rooms.
Departure* OutgoingMigration::awaits_rooms(HomePid pid, bool node_has_some) {
    auto* p = table_.process(pid);
    if (old_copies_.has_old_copy(pid)) return nullptr;
    if (auto* d = p ? p->departure.get() : nullptr)
        return d->state.phase() == MigrationPhase::setup || !d->expected_there ? d : nullptr;
    if (!node_has_some) return nullptr;
    if (!p) {
        link_.send(FrameType::kill, 0, KillFrame{pid});
        old_copies_.note_old_copy(pid);
    } else if (p->is_in_its_own_code() && !p->state.has_outdated_guest()) {
        old_copies_.end_what_is_left(*p);
    }
    return nullptr;
}

void OutgoingMigration::on_held(const HeldFrame& held) {
    auto* d = awaits_rooms(held.pid, true);
    if (!d || d->expected_there) return;
    d->precopy.on_held(held);
    if (!d->precopy.has_held_pages() && held.seed == d->precopy.announcement().seed)
        wait_for_turn(*table_.process(held.pid));
}

// The node has mapped the rooms. The main thread makes the userfaultfd at its next stop.
void OutgoingMigration::start_precopy(Process& p, bool stop_and_copy) {
    auto& d = *p.departure;
    d.has_rooms = true;
    // A member of a group sends a round even so, because its relatives in that group wait for the end of its turn.
    stop_and_copy |= d.company->is_new_worker && (!d.precopy.family() || d.company->all.size() == 1);
    auto* lead = table_.thread(HomeTid(p.pid.value));
    if (stop_and_copy || !lead || p.stopped || lead->long_write || !lead->call.is_at_home() ||
        TaskStatus(p.pid).has_ended())
        return d.precopy.skip_rounds();
    d.precopy.await_thread();
    lead->asleep = asleep(lead->tid);
    interrupt(*lead);
}

void OutgoingMigration::watch_memory(Thread& lead, int status) {
    auto& p = *lead.process;
    auto tid = lead.tid;
    p.departure->precopy.await_tracker();
    UniqueFd userfault;
    auto instruction = tracee::syscall_instruction_in(tid);
    if (bool is_by_job_control = WSTOPSIG(status) != SIGTRAP; !is_by_job_control && instruction) {
        wait_on_at_home(lead);
        auto made =
            injector_.call_in_place(tid, *instruction, SYS_userfaultfd, {O_CLOEXEC | UFFD_USER_MODE_ONLY}, status);
        if (!made) return;
        if (*made >= 0) {
            userfault = borrow_descriptor(lead, static_cast<int>(*made)).value_or(UniqueFd());
            if (!injector_.call_in_place(tid, *instruction, SYS_close, {static_cast<uint64_t>(*made)}, status)) return;
        }
        // These stops were no waits of its own.
        if (lead.waits_on) lead.waits_on->sleeps = sleeps_of(tid).value_or(0);
    }
    p.departure->precopy.begin_rounds(std::move(userfault));
    sending_.push_back(p.pid);
    p.state.ask(Next::replay_stop, tid, status);
}

// True: there is more to send at once.
bool OutgoingMigration::precopy(Process& p) {
    auto& d = *p.departure;
    bool has_more = d.precopy.send_some(link_);
    d.bytes = d.precopy.sent_bytes();
    if (d.precopy.is_busy()) return has_more;
    if (d.state.phase() != MigrationPhase::dumping) {
        stop_to_leave(p);
        leave_if_all_rest(p);
    } else if (d.precopy.has_failed()) {
        stay(p, "its memory can't be read");
    } else {
        run_errands(p);
    }
    return false;
}

}  // namespace omx
