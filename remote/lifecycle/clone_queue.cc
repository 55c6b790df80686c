// New threads and processes. Home's half is made first; its number is then given to the guest's half by writing
// ns_last_pid just before the node's kernel makes it. That is a race by nature (F10): so one clone at a time, from the
// write to the child's first stop, and the number is checked before the child runs.
//
// A child process is cloned with CLONE_PARENT, so that it is the worker's to reap and never signals a guest natively: a
// guest waits for its children at home. (With CLONE_PARENT the kernel takes the exit signal from the caller's own,
// which exec of the stub has made SIGCHLD: the worker hears of every end.)
#include "remote/lifecycle/clone_queue.h"

#include <linux/sched.h>
#include <sched.h>
#include <sys/syscall.h>

#include <algorithm>
#include <csignal>

#include "loader/os/task_status.h"
#include "protocol/base/masks.h"
#include "protocol/syscalls/clone_probe.h"
#include "protocol/syscalls/judges.h"
#include "protocol/wire/reasons.h"
#include "remote/checkpoints/families/families.h"
#include "remote/files/cache/descriptor_calls.h"
#include "remote/files/mappings/guest_mappings.h"
#include "remote/forwarding/signals/signal_delivery.h"
#include "remote/forwarding/signals/signal_masks.h"
#include "remote/forwarding/syscalls/syscall_forwarder.h"
#include "remote/forwarding/time/timekeeper.h"
#include "remote/lifecycle/restorer.h"
#include "remote/links/home/home_session.h"
#include "remote/links/home/one_way_calls.h"
#include "remote/migration/migration_source.h"
#include "remote/process/records/guest_injector.h"
#include "remote/process/records/worker_setup.h"

namespace omx {
namespace {

constexpr int kMaxAttempts = 5;
constexpr bool blocks_all(uint64_t mask) { return (mask | kNeverBlocked) == ~uint64_t{0}; }
constexpr uint64_t kRedZoneBytes = 128, kCloneArgsOldestBytes = 64;
// Never natively: they would hide the child from us, or are asked of home, as its descriptor and its namespaces are.
constexpr uint64_t kStripped = CLONE_UNTRACED | CLONE_PTRACE | CLONE_PIDFD | kNamespacesOfHome;

abi::CloneArgs legacy(uint64_t flags, uint64_t stack = 0, uint64_t parent_tid = 0, uint64_t child_tid = 0,
                      uint64_t tls = 0) {
    abi::CloneArgs args{};
    args.flags = flags & 0xffffff00u;
    args.exit_signal = flags & 0xff;
    args.stack = stack;
    args.pidfd = args.parent_tid = parent_tid;           // clone(2) has one argument for both
    args.child_tid = child_tid;
    args.tls = tls;
    return args;
}

}  // namespace

static bool keep_signals_waiting(const GuestThread&, Clone&);
static void run_to_its_end(GuestThread&);

// The struct of a clone3, in the kernel's own order of complaints: too small, too big, not readable. 0: fine, else an
// errno.
static int read_clone_args(GuestThread& t, abi::CloneArgs& args) {
    auto& r = t.at_stop;
    std::array<std::byte, 4096> raw{};
    if (r.rsi < kCloneArgsOldestBytes) return EINVAL;
    if (r.rsi > raw.size()) return E2BIG;
    t.process->memory.through(t.tid);
    if (t.process->memory.read(GuestAddr(r.rdi), std::span(raw).first(r.rsi)) != r.rsi) return EFAULT;
    std::memcpy(&args, raw.data(), sizeof args);
    bool newer_words = std::any_of(raw.begin() + sizeof args, raw.end(), [](std::byte b) { return b != std::byte{0}; });
    if (newer_words) return E2BIG;
    // What a clone, as which home will hear of it, doesn't know or can't say.
    constexpr uint64_t kOnlyOfClone = CLONE_DETACHED | (CSIGNAL & ~CLONE_NEWTIME), kLastSignal = 64;
    bool signals_nobody = args.flags & (CLONE_THREAD | CLONE_PARENT);
    bool refused = (args.flags & kOnlyOfClone) || args.exit_signal > (signals_nobody ? 0 : kLastSignal) ||
                   (args.stack == 0) != (args.stack_size == 0);
    return refused ? EINVAL : 0;
}

// The same words for whichever of the four calls it is. nullopt: the call is over.
std::optional<Clone> CloneQueue::read_clone(Thread& t) {
    auto& r = t.at_stop;
    Clone c{.caller = t.tid};
    switch (r.orig_rax) {
        case SYS_fork: c.args = legacy(SIGCHLD); break;
        case SYS_vfork: c.args = legacy(CLONE_VM | CLONE_VFORK | SIGCHLD); break;
        case SYS_clone: c.args = legacy(r.rdi, r.rsi, r.rdx, r.r10, r.r8); break;
        default:
            if (int error = read_clone_args(t, c.args)) {
                injector_.skip_held_call(t, -error);
                return std::nullopt;
            }
    }
    c.flags = c.args.flags | c.args.exit_signal;
    c.is_thread = c.args.flags & CLONE_THREAD;
    return c;
}

// What the kernel says of the place where the child's descriptor is to be told; 0: fine.
static int cannot_tell_pidfd(GuestThread& t, const abi::CloneArgs& args) {
    if (!(args.flags & CLONE_PIDFD)) return 0;
    if ((args.flags & CLONE_PARENT_SETTID) && args.pidfd == args.parent_tid) return EINVAL;
    t.process->memory.through(t.tid);
    return t.process->memory.writable(GuestAddr(args.pidfd), sizeof(int32_t)) == sizeof(int32_t) ? 0 : EFAULT;
}

void CloneQueue::request_clone(Thread& t) {
    auto c = read_clone(t);
    if (!c) return;
    CallArgs asked{c->flags};
    auto placement = place_of(SYS_clone, asked);
    if (placement.place != Place::life) return forwarder_.go_home_for(t, 0, SYS_clone, asked, placement.why);
    // Where clone has its exit signal: clone3's alone.
    if (c->args.flags & CLONE_NEWTIME) return forwarder_.go_home_for(t, 0, SYS_clone, asked, kOwnNumbers);
    if (!c->is_thread && t.process->container.is_init())
        return forwarder_.go_home_for(t, 0, SYS_clone, asked, "the init of a pid namespace has its children at home");
    if (int error = cannot_tell_pidfd(t, c->args)) return injector_.skip_held_call(t, -error);
    if (c->args.set_tid_size)
        return forwarder_.go_home_for(t, 0, SYS_clone, asked, "set_tid chooses a number that home must agree with");
    if (clone_ && clone_->caller == t.tid) return run_clone(t);          // it was interrupted before it began
    if (!setup_.tasks.allows(guests_.thread_count(), 1 + clones_waiting_.size() + (clone_ ? 1 : 0)))
        return forwarder_.go_home_for(t, 0, SYS_clone, asked, kTooManyProcesses);
    if (!hides_from_signals(t)) masks_.tell_mask(t);
    clones_waiting_.push_back(*c);
    start_next_clone();
}

void CloneQueue::start_next_clone() {
    while (!clone_ && !clones_waiting_.empty()) {
        auto next = clones_waiting_.front();
        auto t = guests_.thread(next.caller);
        clones_waiting_.pop_front();
        if (!t || t->process->killed) continue;
        if (t->process->homing) {                      // home will make all of it
            injector_.rerun_held_call(*t);
            continue;
        }
        clone_ = next;
        // Home needs flags and exit signal only: memory, stack and TLS are the guest's.
        forwarder_.forward(*t, 0, SYS_clone, {clone_->flags});
        clone_->call = t->call.current().id;
    }
}

void CloneQueue::on_clone_reply(Thread& t, const Reply& reply) {
    if (!clone_ || clone_->caller != t.tid) return session_.link_ended({"home answered a clone that nobody asked for", EPROTO});
    if (reply.head.restart || reply.head.result <= 0) {
        const auto probe = clone_probe(clone_->flags);
        const bool is_held_up = reply.head.restart && reply.head.result == kCloneIsHeldUp.result;
        clone_.reset();
        if (is_held_up && !t.process->homing) forwarder_.forward(t, 0, SYS_clone, probe);
        else if (reply.head.restart) injector_.rerun_held_call(t);
        else injector_.skip_held_call(t, reply.head.result);
        return clone_over();
    }
    clone_->number = HomeTid(static_cast<pid_t>(reply.head.result));
    Reader r(reply.attachment);
    if (clone_->flags & CLONE_PIDFD) clone_->pidfd = r.get<int32_t>();
    if (t.process->container) clone_->inner_id = r.get<pid_t>();
    if (!r.finished()) return session_.link_ended({"home's answer to a clone lacks the child's descriptor or id", EPROTO});
    run_clone(t);
}

void CloneQueue::run_clone(Thread& t) {
    auto& c = *clone_;
    // Home may give out a number again while the guest's half of its last owner is still on its way out.
    auto owner = guests_.thread(c.number);
    c.waits_for_number = owner != nullptr;
    if (owner && owner->process->awaited) kill_guest(*owner->process);        // it never left home, and is no more
    if (c.waits_for_number) return;
    NewIds ids{c.number.value, t.process->container.here.get(), c.inner_id};
    families_.vacate(ids);
    // The idle init of a container may have that id, and cannot make way.
    bool is_taken = kill(ids.outer, 0) == 0 && TaskStatus(c.number).number("TracerPid") == 0;
    if (is_taken || !ids.choose(setup_.ns_last_pid.get())) return give_up_clone(t, -EAGAIN);
    auto regs = t.at_stop;
    bool ready = c.is_thread ? true : rewrite_for_process(t, regs);
    if (!ready) return forwarder_.lose(*t.process, SYS_clone, {c.flags}, "the caller's stack is not writable");
    if (c.is_thread && regs.orig_rax == SYS_clone) regs.rdi &= ~kStripped;
    c.rewritten = regs.orig_rax != t.at_stop.orig_rax || regs.rdi != t.at_stop.rdi;
    if (c.rewritten && !tracee::set_registers(t.tid, regs)) return;
    if (!std::exchange(c.signals_wait, true) && !keep_signals_waiting(t, c)) return;
    c.running = true;
    disturb_clone(t);
    run_to_its_end(t);
}

// A pending signal would make the kernel's clone return early, after home's has succeeded: signals wait meanwhile.
static bool keep_signals_waiting(const GuestThread& t, Clone& c) {
    if (!tracee::signal_mask(t.tid, c.mask)) return false;
    c.blocks_all = blocks_all(c.mask);
    return c.blocks_all || tracee::set_signal_mask(t.tid, ~uint64_t{0});
}

// Home has made its half, and the node's kernel has yet to make the other: an interrupt of ours came first, say.
bool CloneQueue::has_to_clone(const Thread& t) const {
    return clone_ && clone_->caller == t.tid && clone_->number != HomeTid();
}

// Tests only: as if something else wanted it again and again before it comes to that.
void CloneQueue::disturb_clone(const Thread& t) {
    constexpr int kOften = 20;
    if (!setup_.quiet_clones && has_to_clone(t) && clone_->disturbed++ < kOften) interrupt(t);
}

// To the clone event, or to the end of the call if there is none. Even if its process is frozen: everybody else's
// clones wait for this one, and both caller and child stop right behind it.
static void run_to_its_end(GuestThread& t) { tracee::request(PTRACE_SYSCALL, t.tid); }

// fork, vfork and clone3 become clone; what clone can't say stays a clone3 with a struct of ours.
bool CloneQueue::rewrite_for_process(Thread& t, user_regs_struct& regs) {
    auto args = clone_->args;
    args.flags = (args.flags & ~kStripped) | CLONE_PARENT;
    args.exit_signal = 0;
    if (args.flags >> 32 == 0) {
        regs.orig_rax = SYS_clone;
        regs.rdi = args.flags;
        regs.rsi = args.stack ? args.stack + args.stack_size : 0;
        regs.rdx = args.parent_tid;
        regs.r10 = args.child_tid;
        regs.r8 = args.tls;
        return true;
    }
    regs.rdi = (regs.rsp - kRedZoneBytes - sizeof args) & ~uint64_t{15};
    regs.rsi = sizeof args;
    auto& memory = t.process->memory;
    memory.through(t.tid);
    return memory.write(GuestAddr(regs.rdi), std::as_bytes(std::span(&args, 1))) == sizeof args;
}

// ---- what the kernel made of it ----

void CloneQueue::on_clone_event(Thread& t) {
    unsigned long child = 0;
    if (!clone_ || clone_->caller != t.tid || !tracee::event_message(t.tid, child)) return injector_.resume(t);
    clone_->event_child = HomeTid(static_cast<pid_t>(child));
    finish_clone_if_ready();
}

// The first stop of a task that nobody knows yet: only a clone of a guest makes one.
void CloneQueue::on_unknown_stop(HomeTid tid) {
    if (!clone_ || !clone_->running) { kill(tid.value, SIGKILL); return; }
    clone_->stopped_child = tid;
    finish_clone_if_ready();
}

void CloneQueue::finish_clone_if_ready() {
    auto c = *clone_;
    if (c.event_child == HomeTid() || c.event_child != c.stopped_child) return;
    auto caller = guests_.thread(c.caller);
    if (!caller) return;                               // being killed: its end comes next
    if (c.event_child != c.number) return wrong_number(*caller);
    auto& parent = *caller->process;
    auto& p = c.is_thread ? parent : guests_.add_process(HomePid(c.number.value));
    if (!c.is_thread && parent.container) p.container = {{parent.container.at_home.pid_namespace, c.inner_id}, parent.container.here};
    auto& child = guests_.add_thread(p, c.number, c.inner_id);
    child.mask = caller->mask, child.mask_at_home = caller->mask_at_home;
    child.affinity = caller->affinity;
    if (!c.is_thread) {
        timekeeper_.forget_use_of_ended(p.pid);                   // another process's, which nobody will wait for any more
        p.stage = Process::Stage::running;
        p.listener = parent.listener;
        p.core = parent.core;
        p.folds_cpus = parent.folds_cpus, p.frames_in_nodes_layout = parent.frames_in_nodes_layout;
        if (!(c.args.flags & CLONE_VM)) child.unregistered_rseq = caller->unregistered_rseq;
        p.read_signals = parent.read_signals;
        if (!(c.args.flags & CLONE_CLEAR_SIGHAND)) p.handlers = parent.handlers;
        if (c.args.flags & CLONE_VM) p.space = parent.space;
        if ((c.args.flags & CLONE_VM) && (c.args.flags & CLONE_VFORK)) p.lender = parent.pid;
        p.memory.replaced(p.space);
        if (!setup_.procmap_query) p.memory.never_query();
        p.ours = parent.ours, p.system_call = parent.system_call, p.scratch = parent.scratch, p.clocks = parent.clocks;
        p.vdsos = parent.vdsos;
        p.installed =
            c.args.flags & CLONE_FILES ? parent.installed : std::make_shared<InstalledFiles>(*parent.installed);
        descriptors_.on_fork(parent, p, c.args.flags);
        p.knows = parent.knows;
        bool apart = !(c.args.flags & (CLONE_VM | CLONE_FILES));
        p.island = parent.island.of_child(), p.alone = apart;
        parent.may_share = p.may_share = true;
        p.may_tell = parent.may_tell, p.names_root = parent.names_root;
        if (c.flags & CLONE_FS) parent.names_from.reset();           // each may change what the other sees
        if (!(c.flags & kNamespacesOfHome)) p.names_from = parent.names_from, p.ids = parent.ids;
        if (!apart && !(c.args.flags & CLONE_VFORK)) parent.alone = false;
        p.memory.remote_file = parent.memory.remote_file, p.memory.remote_device = parent.memory.remote_device;
    }
    // Both go on as if the call had been made as it was written: libc keeps values in the argument registers.
    user_regs_struct regs;
    for (auto tid : {c.number, c.caller}) {
        if (!c.rewritten || !tracee::registers(tid, regs)) continue;
        tracee::restore_arguments(regs, caller->at_stop);
        tracee::set_registers(tid, regs);
    }
    if (c.args.flags & CLONE_PIDFD) {                  // a child with a copy of the memory doesn't get to see it
        parent.memory.through(c.caller);
        parent.memory.write(GuestAddr(c.args.pidfd), std::as_bytes(std::span(&c.pidfd, 1)));
    }
    if (!c.blocks_all)
        for (auto tid : {c.number, c.caller}) tracee::set_signal_mask(tid, c.mask);
    clone_.reset();
    signals_.catch_up(p);
    if (!c.is_thread) source_.join_homing(parent, p);
    if (p.space == parent.space || !mappings_.watch_childs_mappings(child, parent.space)) injector_.resume(child);
    if (parent.homing || parent.frozen) rest_behind_call(*caller);
    else injector_.resume(*caller);
    clone_over();
}

// Somebody else got the number. The child has not run: it goes, and the caller tries again.
void CloneQueue::wrong_number(Thread& caller) {
    auto& c = *clone_;
    if (c.is_thread || ++c.attempts > kMaxAttempts) {
        kill(c.event_child.value, SIGKILL);
        return forwarder_.lose(*caller.process, SYS_clone, {c.flags},
                    fmt::format("the number {} is taken on this node", c.number.value));
    }
    kill(c.event_child.value, SIGKILL);
    c.event_child = c.stopped_child = HomeTid();
    run_to_its_end(caller);
}

// At the end of a clone that made no child (the node's limits), that was interrupted, or whose child had a wrong
// number; of an exec of the stub that failed; or of a wait whose moment we have rewritten.
void CloneQueue::on_call_end_stop(Thread& t) {
    if (t.lent_moment) return timekeeper_.timed_call_over(t);
    user_regs_struct regs;
    if (!tracee::registers(t.tid, regs)) return;
    if (auto restore = restorer_.restore_of(t.process->pid); restore && restore->is_exec && restore->tid == t.tid)
        return restorer_.image_failed(t.process->pid,
                            fmt::format("can't execute the stub: {}", std::strerror(static_cast<int>(-regs.rax))));
    if (!clone_ || clone_->caller != t.tid) return injector_.resume(t);
    auto result = static_cast<int64_t>(regs.rax);
    if (result > 0 || result == -abi::kErestartNoIntr) {        // signals are still blocked: straight to its TRACE stop
        clone_->running = false;
        put_in_front_of_held_call(t);
        return injector_.resume(t);
    }
    give_up_clone(t, result);
}

void CloneQueue::give_up_clone(Thread& t, int64_t result) {
    if (clone_->signals_wait) tracee::set_signal_mask(t.tid, clone_->mask);
    undo_home_clone();
    clone_.reset();
    // Home has allowed it, so the limit is the node's own, and the guest goes home. But home must have undone its half first, and
    // answers no call before that: see held_reply.
    if (result == -EAGAIN) forwarder_.forward(t, 0, SYS_getpgrp, {});
    else injector_.skip_held_call(t, result);
    clone_over();
}

// Home's half exists, the node's could not be made. The caller goes home or gets the node's errno; home's child ends at once, and
// home lets nobody see that (F20). With CLONE_PARENT its parent is not a process whose calls home could hold meanwhile:
// that one sees a child that has exited with 0.
void CloneQueue::undo_home_clone() {
    auto& c = *clone_;
    HomePid child(c.number.value);
    if (!c.is_thread && (c.args.flags & CLONE_PARENT))
        return link_.send(FrameType::gone, 0, GoneFrame{.pid = child});
    if (!c.is_thread) return link_.send(FrameType::undo, 0, UndoFrame{child, c.caller, 0});
    one_way_.tell({c.number, SYS_exit, {0}});
}

// The answer to a clone whose caller has ended meanwhile: nobody here will ever be the child that home has made.
void CloneQueue::undo_lost_clone(HomeTid caller, View reply) {
    GuestProcess nobody;
    auto answer = apply_reply(reply, SYS_clone, {}, nobody.memory);
    if (!answer || answer->head.restart || answer->head.result <= 0) return;
    link_.send(FrameType::undo, 0, UndoFrame{HomePid(static_cast<pid_t>(answer->head.result)), caller, 0});
}

bool CloneQueue::takes_unawaited_reply(uint64_t id, HomeTid caller, View reply) {
    if (!lost_clones_.erase(id)) return false;
    undo_lost_clone(caller, reply);
    return true;
}

// A clone has ended one way or another: who waited for it may go on.
void CloneQueue::clone_over() {
    source_.bring_who_is_alone();
    restorer_.start_waiting_stubs();
    start_next_clone();
}

// A thread has ended: perhaps the one whose clone was on its way, or the one whose number it waits for.
void CloneQueue::clone_lost_thread(HomeTid tid) {
    clone_lost_caller(tid);
    if (clone_ && clone_->waits_for_number && clone_->number == tid)
        if (auto t = guests_.thread(clone_->caller)) run_clone(*t);
}

// Killed in the middle, or by an exec, after which somebody else has a leader's number.
void CloneQueue::clone_lost_caller(HomeTid tid) {
    std::erase_if(clones_waiting_, [&](auto& c) { return c.caller == tid; });
    if (!clone_ || clone_->caller != tid) return;
    auto& c = *clone_;
    auto child = c.event_child != HomeTid() ? c.event_child : c.stopped_child;
    // A new thread ends with its caller. Killing it would also kill the thread that is executing a program.
    if (child != HomeTid() && !c.is_thread) kill(child.value, SIGKILL);
    if (c.number != HomeTid()) undo_home_clone();
    else if (!c.is_thread) lost_clones_.insert(c.call);
    clone_.reset();
    clone_over();
}

}  // namespace omx
