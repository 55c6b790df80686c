// A process goes on to another node (relay_migration.cc), and others of its job stay behind. A supervisor has one node: so when the next
// one has all of the process, this one forks, and the copy takes that link and that deputy with it, as a new member of the group.
//
//   here    its threads stand still; fork; they are let go of                  its former guest ends
//   there                                            takes hold, says "+"      its guest goes on
//
// Up to the "+" we can take it back, and it goes on on the node that it was on. Only one of the two ever tells a node to go on.
#include <sys/ptrace.h>
#include <sys/socket.h>

#include <algorithm>

#include "loader/os/task_status.h"
#include "supervisor/base/stats.h"
#include "supervisor/control/handover_lock.h"
#include "supervisor/control/migration_requests.h"
#include "supervisor/group/supervisor_group.h"
#include "supervisor/host/served_file.h"
#include "supervisor/lifecycle/deputy_stops.h"
#include "supervisor/lifecycle/lifecycle.h"
#include "supervisor/lifecycle/residents.h"
#include "supervisor/lifecycle/termination.h"
#include "supervisor/migration/relay_migration.h"
#include "supervisor/process/deputy_injector.h"
#include "supervisor/process/process_table.h"
#include "supervisor/session/greeting.h"
#include "supervisor/session/job_report.h"

namespace omx {

bool RelayMigration::leaves_others_behind() const { return table_.processes().size() > 1 || !residents_.empty() || group_.is_listed(); }

// What it has in common with them the next node wouldn't know of.
Status may_part(const DeputyProcess& p) {
    auto& image = *p.homecoming->image;
    if (image.borrows || std::ranges::count(image.regions, RegionKind::shared_anonymous, &Region::kind))
        return fail("it may share memory with another process");
    if (p.shares_descriptors) return fail("it shares its descriptors with another process");
    if (p.undo || p.undone_by.value || p.unborn_of.value) return fail("it is in the middle of a fork");
    auto is_in_call = [](auto& t) { return t.second->call.has_guest_call() || t.second->call.has_ended(); };
    if (std::ranges::any_of(p.threads, is_in_call)) return fail("a thread of it is in a call that can't be interrupted");
    if (tracee::is_closed(HomeTid(p.pid.value))) return fail("no other supervisor could trace it");
    return {};
}

// Signals that are ahead of our stop are seen to as on every journey. False: it stays, or ends; then all go on.
bool RelayMigration::stand_still(HomePid pid, std::vector<ParkedThread>& threads) {
    for (auto& [tid, t] : table_.process(pid)->threads) threads.push_back({tid});
    auto parts = [&] { return moves_on(pid) && table_.process(pid) && table_.process(pid)->held.empty(); };
    for (auto& [tid, site, blocked, registers, status] : threads) {
        if (auto t = table_.thread(tid); t && parts()) interrupt(*t), unpark(*t);
        while (parts() && !status) {
            if (!tracee::wait_stop(tid, status)) stay_on_node("it has ended"), lifecycle_.on_thread_ended(tid, std::exchange(status, 0));
            else if (tracee::event_of(status) != PTRACE_EVENT_STOP) stops_.on_stop(tid, std::exchange(status, 0));
            if (auto t = table_.thread(tid); t && !status) unpark(*t);
        }
    }
    return parts();
}

void RelayMigration::go_on_from(std::span<const ParkedThread> threads) {
    for (auto& t : threads)
        if (t.status && table_.thread(t.tid)) stops_.on_stop(t.tid, t.status);
}

// Its deputy has nothing to do, and the next node has all of it.
void RelayMigration::part_with(HomePid pid) {
    auto lock = lock_handover(pid);
    if (!lock) return stay_on_node(lock.error().what);
    auto served_files = ServedFile::pack_for_fork();
    if (!served_files) return stay_on_node(served_files.error().what);
    auto member = group_.add_member();
    if (!member) return stay_on_node(member.error().what);
    std::vector<ParkedThread> threads;
    int ends[2];
    if (!stand_still(pid, threads) || socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) < 0)
        return go_on_from(threads), stay_on_node("it can't be handed to a supervisor of its own");
    UniqueFd word(ends[0]), its_word(ends[1]);
    park(threads);
    record_event(FlightEvent::handover, pid.value);
    pid_t copy = fork();
    if (copy == 0) hooks_.supervise_alone(threads, std::move(*member), std::move(its_word), std::move(*served_files));
    if (copy > 0) next_->link.leave_to_child();
    its_word.reset(), served_files->reset();
    *member = {};
    for (auto& t : threads) tracee::detach(t.tid);
    shutdown(word.get(), SHUT_WR);
    char taken = 0;
    while (read(word.get(), &taken, 1) < 0 && errno == EINTR) {}
    if (taken) return lock->reset(), has_parted(*table_.process(pid));
    auto dies = [](const TaskStatus& s) { return s.has_ended() || s.pending() >> (SIGKILL - 1) & 1; };
    if (!take_hold(threads) && !dies(TaskStatus(pid)) && kill(pid.value, SIGKILL) == 0)
        report_.say(fmt::format("{} was on its way to another node, and no supervisor can trace it any more", table_.process(pid)->program));
    for (auto& t : threads)
        if (!t.status) termination_.forget(t.tid);
    go_on_from(threads);
    stay_on_node("no supervisor of its own could be made");
}

// Nothing is said to the next node: that link is somebody else's now.
void RelayMigration::has_parted(Process& p) {
    auto next = drop_next_node();
    stats_.processes.push_back({p.pid.value, p.program, "moved on", next->hello.host, 0, 0, 0, 0});
    auto still = std::chrono::duration_cast<std::chrono::microseconds>(p.homecoming->stood_still());
    MovedFrame done{.step = MovedFrame::Step::done, .bytes = next->bytes, .still_us = static_cast<uint64_t>(still.count())};
    for (auto client : requests_.take_requests(p.pid, Wish::next_node)) control_.send(client, FrameType::moved, done);
    std::vector<HomeTid> threads;
    for (auto& [tid, t] : p.threads) threads.push_back(tid);
    for (auto tid : threads) termination_.forget(tid);                          // which ends its former guest
}

}  // namespace omx
