// How deputies come to be: a process gets the parasite code, or a deputy's clone makes another one.
#include "supervisor/lifecycle/tasks/lifecycle.h"

#include <fcntl.h>
#include <linux/sched.h>
#include <sys/resource.h>

#include <algorithm>
#include <atomic>
#include <csignal>

#include "protocol/syscalls/judges.h"
#include "supervisor/base/options/reasons.h"
#include "supervisor/forwarding/signals/home_threads.h"
#include "supervisor/forwarding/signals/signal_router.h"
#include "supervisor/forwarding/syscalls/syscall_server.h"
#include "supervisor/forwarding/syscalls/task_calls.h"
#include "supervisor/lifecycle/detach/detacher.h"
#include "supervisor/lifecycle/tasks/termination.h"
#include "supervisor/links/node/job_report.h"
#include "supervisor/links/node/old_copies.h"
#include "supervisor/migration/to_home/thread_restorer.h"
#include "supervisor/migration/to_node/outgoing_migration.h"
#include "supervisor/process/parasite/full_table.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "protocol/base/pidfd.h"

namespace omx {

static bool make_room_for_memfd(DeputyThread&, user_regs_struct);

// An exec has ended all threads of the process. The leader's record is made anew.
void Lifecycle::drop_threads(Process& p) {
    while (!p.threads.empty()) {
        auto tid = p.threads.begin()->first;
        table_.remove_thread(p, tid);
        end_unborn_of(tid);
        std::erase_if(announced_, [tid](auto& child) { return child.second == tid; });   // whose number is another's now
    }
    end_nobodys_children();
}

// ---- clone ----

// The first stop of a task. Its parent's news of it may still be on its way, or never come: a thread that is killed then
// doesn't stop for it any more.
void Lifecycle::on_first_stop(HomeTid tid) {
    user_regs_struct regs;
    if (!tracee::registers(tid, regs)) return;    // it has been killed, and we are told of its end
    bool made_by_a_deputy = regs.rip - OMX_BLOB_BASE < OMX_BLOB_BYTES;
    if (!made_by_a_deputy) return adopt_at_home(tid);
    stopped_early_.insert(tid);
    if (announced_.contains(tid)) on_new_tracee(tid);
    else end_nobodys_children();                  // its parent may have ended before it came here
}

// Of a task that has begun at home: whoever made it may be wanted here, with all that it starts. Returns that one.
HomePid Lifecycle::stay_like_parent(Process& child, HomePid parent) {
    auto maker = table_.process(parent);
    // An orphan's maker is not known any more.
    child.balanced = maker ? maker->balanced : !setup_.daemon.empty() && !setup_.is_bound_to_node;
    child.steering = maker ? maker->steering.for_child() : setup_.rules.steering;
    if (maker) child.cpu_needs = maker->cpu_needs;
    if (maker && !maker->state.is_remote())
        child.why = maker->why, child.state.set_goal(maker->state.is_wanted_home() ? Goal::home : Goal::none);
    return maker ? maker->pid : HomePid();
}

// A process at home has its own life.
void Lifecycle::adopt_at_home(HomeTid child) {
    signals_.unseen_children().erase(child.value);                  // another process has the number now
    auto [owner, its_parent, program] = origins_.of(child);
    if (auto whole = table_.process(owner); whole && owner.value != child.value) {
        auto& t = table_.add_thread(*whole, child, 0);
        t.call.run_at_home();
        if (whole->departure && whole->departure->state.phase() == MigrationPhase::freezing) return outgoing_.rest_to_leave(t);
        if (may_be_let_go(*whole)) return detacher_.let_go(t);
        return go_on_at_home(*whole, child);
    }
    if (owner.value != child.value) {            // its process has been let go, just after it had made this thread
        tracee::detach(child);
        return;
    }
    auto& added = table_.replace_process(HomePid(child.value));
    added.program = program.empty() ? program_of(added.pid) : std::move(program);
    auto parent = stay_like_parent(added, its_parent);
    table_.add_thread(added, child, 0).call.run_at_home();
    if (!on_fork_at_home_(parent, added)) go_on_at_home(added, child);
}

// A deputy's child without a parent, which has been killed in the middle of its clone, or executes another program.
// Natively it might not have come to be.
static void end_nobodys_child(HomeTid child) {
    syscall(SYS_tkill, child.value, SIGKILL);
    tracee::resume(child);
}

void Lifecycle::end_nobodys_children() {
    if ((stopped_early_.empty() && ended_early_.empty()) || somebody_clones()) return;
    ended_early_.clear();
    for (auto child : std::exchange(stopped_early_, {})) end_nobodys_child(child);
}

bool Lifecycle::somebody_clones() const {
    return std::ranges::any_of(
        table_.threads(), [](auto& t) { return t.second->call.active() && t.second->call.active()->call.nr == SYS_clone; });
}

// A task that a deputy's clone made has come to its first stop, and we know whose child it is.
void Lifecycle::on_new_tracee(HomeTid child) {
    signals_.unseen_children().erase(child.value);                  // another process has the number now
    auto parent = table_.thread(announced_.at(child));
    announced_.erase(child);
    stopped_early_.erase(child);
    if (!parent || !parent->call.active() || parent->call.active()->call.nr != SYS_clone) return end_nobodys_child(child);
    unblock_after_call(*parent, child);
    if (parent->call.active()->child_slot) {
        auto& t = table_.add_thread(*parent->process, child, *parent->call.active()->child_slot);
        t.call.become_ready();
        t.trap_blocked = parent->trap_blocked;
        t.scheduling = parent->scheduling;
        tracee::resume(child);
        syscalls_.run_waiting(t);
    } else {
        auto p = &table_.replace_process(HomePid(child.value));
        p->ids = parent->process->ids.for_child(p->pid);
        p->program = parent->process->program;
        p->balanced = parent->process->balanced;
        p->steering = parent->process->steering.for_child();
        p->cpu_needs = parent->process->cpu_needs;
        uint64_t flags = parent->call.active()->call.guest[0];
        if (flags & CLONE_FS) parent->process->identity_changed = true;     // each may give the other another root
        p->identity_changed = parent->process->identity_changed || (flags & kNamespacesOfHome);
        p->shares_descriptors = flags & CLONE_FILES;
        parent->process->shares_descriptors |= p->shares_descriptors;
        p->is_now(true, "");
        p->unborn_of = parent->tid;
        auto& added = *p;
        registry_.inherit(*parent->process, added);
        added.emptying = parent->process->emptying;
        added.trap_action = parent->process->trap_action;
        added.used_up = parent->process->used_up;
        auto& t = table_.add_thread(added, child, 0);
        t.call.prepare();
        t.made_by = parent->tid;
        t.trap_blocked = parent->trap_blocked;
        t.scheduling = parent->scheduling;
        tracee::resume(child);  // on to the blob's start: see on_blob_trap
    }
    finish_clone_if_ready(*parent);
}

// The reply needs both: the clone call has returned in the parent, and the child stands ready for calls.
void Lifecycle::finish_clone_if_ready(Thread& parent) {
    if (!parent.call.is_idle() || !parent.call.active() || parent.call.active()->call.nr != SYS_clone) return;
    auto& slot = parent.process->slots->slot(parent.slot);
    int64_t result = slot.ops[parent.call.active()->guest_op].result;
    auto inner_id = result > 0 && parent.process->ids.is_nested() ? static_cast<pid_t>(result) : 0;
    if (inner_id) result = parent.call.active()->made.value;
    if (inner_id && !result) return;              // It has been killed before the clone's event.
    if (result > 0) {
        HomeTid number(static_cast<pid_t>(result));
        auto child = table_.thread(number);
        if (announced_.contains(number) || (child && child->call.state() == Thread::State::preparing)) return;
        if (child) child->process->unborn_of = HomeTid();
        else if (!parent.call.active()->child_slot) old_copies_.end_guest_of(HomePid(number.value));      // it has been killed already
    } else if (parent.call.active()->child_slot) {
        parent.process->slots->give_back(*parent.call.active()->child_slot);
    }
    bool in_vain = parent.call.is_given_back();
    if (result > 0 && parent.call.active()->child_slot) {
        std::shift_right(parent.last_made.begin(), parent.last_made.end(), 1);
        parent.last_made.front() = {parent.call.active()->from.id, HomeTid(static_cast<pid_t>(result))};
    }
    Bytes attachment;
    parent.pidfd_of_child = -1;
    if (result > 0 && parent.call.active()->call.guest[0] & CLONE_PIDFD) {
        auto from = in_slot(parent, own_place(parent) + offsetof(ProcessClone, pidfd), sizeof(int32_t));
        std::memcpy(&parent.pidfd_of_child, from, sizeof(int32_t));
        Writer(attachment).put(parent.pidfd_of_child);
    }
    if (inner_id) Writer(attachment).put(inner_id);
    std::optional<Link::Together> together;
    if (parent.call.queued() && parent.call.active()->child_slot) together.emplace(link_);       // both have been asked for ahead
    syscalls_.reply(parent, {result, 0}, View(attachment));
    end_nobodys_children();                       // which may have been its
    if (in_vain) syscalls_.end_thread(HomeTid(static_cast<pid_t>(result)));
    // The migration may be using the parent by now. A call that is waiting begins anew after the move.
    if (in_vain && parent.process->homecoming) return parent.process->state.ask(Next::continue_migration);
    if (parent.call.queued() && !parent.process->undo) syscalls_.run_waiting(parent);
    auto child = table_.process(HomePid(static_cast<pid_t>(result)));
    if (!parent.process->state.is_wanted_home() || !child) return;
    if (parent.process->state.is_to_detach()) child->state.want_detach();
    child->state.want_home(Cause::asked);
}

// ---- the blob's own stops ----

bool Lifecycle::on_blob_trap(Thread& t) {
    user_regs_struct regs;
    if (!tracee::registers(t.tid, regs)) return true;
    if (regs.rip == blob_address(omx_blob_reported)) {
        if (uint32_t done = OMX_DONE; t.process->slots)
            std::atomic_ref(t.process->slots->slot(t.slot).state).compare_exchange_strong(done, OMX_IDLE);
        unblock_after_call(t, t.tid);
        t.blocked_for_call = 0;
        note_trap(t);
        if (!signals_.mend_trap(t) || !signals_.put_faults_back(t)) return true;
        if (std::exchange(t.going_home, false) && !met_signals(t)) return restorer_.leave_blob(t), true;
        tracee::resume(t.tid);
        syscalls_.collect(t);
    } else if (regs.rip == blob_address(omx_blob_made_memfd) || regs.rip == blob_address(omx_blob_made_memfd_aside)) {
        take_memfd(t, regs);
    } else if (regs.rip == blob_address(omx_blob_mapped)) {
        auto failed = [](uint64_t r) { return r > static_cast<uint64_t>(-4096); };
        if (failed(regs.r12) || failed(regs.r13)) {
            report_.say(fmt::format("{}: a deputy can't map its slots (is ulimit -v very low?)", t.process->program));
            syscall(SYS_tgkill, t.process->pid.value, t.tid.value, SIGKILL);
            return true;
        }
        if (auto limit = std::exchange(t.process->descriptor_limit, std::nullopt))
            prlimit(t.process->pid.value, RLIMIT_NOFILE, &*limit, nullptr);
        auto mask = std::exchange(t.process->mask_after_exec, std::nullopt);
        if (mask) {
            tracee::set_signal_mask(t.tid, *mask);
            t.trap_blocked = *mask >> (SIGTRAP - 1) & 1;
        }
        if (!signals_.mend_trap(t, mask.has_value()) || !signals_.put_faults_back(t)) return true;
        tracee::resume(t.tid);
        thread_ready(t);
    } else if (regs.rip == blob_address(omx_blob_run)) {
        tracee::resume(t.tid);  // it was about to report when run_forced sent it here
    } else {
        return false;
    }
    return true;
}

void Lifecycle::take_memfd(Thread& t, const user_regs_struct& regs) {
    auto& p = *t.process;
    auto give_up = [&](const std::string& why) {
        if (p.departure) return outgoing_.take_back_lead(t, why);
        report_.say(fmt::format("{}: {}", p.program, why));
        syscall(SYS_tgkill, p.pid.value, t.tid.value, SIGKILL);
    };
    auto fd = static_cast<int64_t>(regs.rbx);
    bool is_aside = regs.rip == blob_address(omx_blob_made_memfd_aside);
    if (fd == -EMFILE && !is_aside && make_room_for_memfd(t, regs)) return tracee::resume(t.tid), void();
    if (fd < 0) return give_up(fmt::format("a deputy can't make its slots: {}", strerror(static_cast<int>(-fd))));
    p.pidfd = open_pidfd(p.pid.value);
    if (!p.pidfd && errno == EMFILE) return give_up("its supervisor has no descriptor left (ulimit -Hn)");
    UniqueFd memfd(is_aside ? open(fmt::format("/proc/{}/task/{}/fd/{}", p.pid.value, p.ids.find(static_cast<pid_t>(regs.r14)).value, fd).c_str(), O_RDWR | O_CLOEXEC)
                            : static_cast<int>(syscall(SYS_pidfd_getfd, p.pidfd.get(), fd, 0)));
    // Killed meanwhile, its table is gone: its end is seen to elsewhere.
    if (!memfd && (errno == EBADF || errno == ESRCH || errno == ENOENT)) return tracee::resume(t.tid), void();
    if (!memfd) return give_up(fmt::format("pidfd_getfd: {}", strerror(errno)));
    auto slots = SlotMemory::make(std::move(memfd));
    if (!slots) return give_up(slots.error().what);
    p.slots = std::move(*slots);
    for (auto& [tid, other] : p.threads) other->slot = 0;          // not those of an earlier journey: it may be killed before make_slots
    tracee::resume(t.tid);
}

// The guest's descriptor table is full: the memfd needs one number more, for a moment. A process that is about to leave home
// stays there if its hard limit is reached, because it would have no room for its files on its way back.
static bool make_room_for_memfd(DeputyThread& t, user_regs_struct regs) {
    auto& p = *t.process;
    auto limit = limit_of(p.pid, RLIMIT_NOFILE);
    rlimit most{limit.rlim_max, limit.rlim_max};
    bool is_raised = !p.descriptor_limit && limit.rlim_cur < limit.rlim_max && prlimit(p.pid.value, RLIMIT_NOFILE, &most, nullptr) == 0;
    if (is_raised) p.descriptor_limit = limit;
    if (!is_raised && p.departure) {
        if (auto before = std::exchange(p.descriptor_limit, std::nullopt)) prlimit(p.pid.value, RLIMIT_NOFILE, &*before, nullptr);
        return false;
    }
    regs.rip = blob_address(is_raised ? omx_blob_make_memfd : omx_blob_make_memfd_aside);
    return tracee::set_registers(t.tid, regs);
}

void Lifecycle::thread_ready(Thread& t) {
    auto& p = *t.process;
    t.call.become_ready();
    if (p.departure) return outgoing_.run_errands(p);
    if (auto fate = p.state.fate(); fate && p.state.is_guest_gone() && !p.state.is_exiting()) return termination_.meet_fate(p, *fate);
    if (!t.forced.empty() || std::exchange(t.stops_when_ready, false)) interrupt(t);
    if (t.call.is_idle()) syscalls_.run_waiting(t);
    if (p.homecoming) p.state.ask(Next::continue_migration);     // a new guest may leave before its deputy is ready
    if (auto maker = table_.thread(t.made_by)) finish_clone_if_ready(*maker);
}

void Lifecycle::on_clone_event(HomeTid parent) {
    unsigned long child = 0;
    tracee::event_message(parent, child);
    HomeTid made(static_cast<pid_t>(child));
    auto t = table_.thread(parent);
    // What is made at home runs without this news, and may have ended long before it: its number would stay announced for ever.
    bool is_awaited = !t || !t->call.is_at_home();
    if (!table_.thread(made) && !ended_early_.erase(made) && is_awaited) announced_[made] = parent;
    if (t) t->call.note_child(made);
    if (!is_awaited && !table_.thread(made)) origins_.note_clone(made, t->process->pid, t->process->program);
    if (t) go_on_at_home(*t->process, parent);
    else tracee::resume(parent);
    if (stopped_early_.contains(made)) on_new_tracee(made);
}

void Lifecycle::on_thread_ended(HomeTid tid, int status) {
    record_event(FlightEvent::stop_gone, tid.value);
    if (tid.value == setup_.command.value) report_.note({JobEvent::Kind::command_ended, static_cast<uint64_t>(status)});
    auto t = table_.thread(tid);
    auto announced = announced_.extract(tid);
    auto maker = t ? t->made_by : announced ? announced.mapped() : HomeTid();
    stopped_early_.erase(tid);
    if (!t && !announced && somebody_clones()) ended_early_.insert(tid);
    auto parent = undoer_of(tid);
    auto pid = t ? t->process->pid : HomePid();
    termination_.forget(tid);
    // A main thread's end is told last (delay_group_leader() in the kernel's exit.c). Who has taken over its number to execute
    // another program, and was killed before that began, is never heard of under his own.
    std::vector<HomeTid> taken_over;
    if (auto whole = table_.process(HomePid(tid.value)))
        for (auto& [other, its] : whole->threads) taken_over.push_back(other);
    for (auto other : taken_over) termination_.forget(other);
    if (auto p = table_.process(pid)) outgoing_.leave_if_all_rest(*p);
    if (auto waits = table_.thread(maker)) finish_clone_if_ready(*waits);
    end_unborn_of(tid);
    end_nobodys_children();
    if (parent) reap_unseen(*parent);
}

}  // namespace omx
