// ptrace stops sorted out, and ends: everything that waitpid brings.
#include "protocol/base/time_units.h"
#include "protocol/recorder/flight_recorder.h"
#include "remote/lifecycle/guest_stops.h"

#include <asm/vsyscall.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <csignal>

#include "protocol/syscalls/clone_probe.h"
#include "protocol/wire/reasons.h"
#include "remote/base/debug.h"
#include "remote/files/mappings/remote_accesses.h"
#include "remote/forwarding/island/journals.h"
#include "remote/forwarding/island/site_rewriting.h"
#include "remote/forwarding/signals/signal_delivery.h"
#include "remote/forwarding/signals/signal_masks.h"
#include "remote/forwarding/syscalls/syscall_forwarder.h"
#include "remote/forwarding/time/timekeeper.h"
#include "remote/lifecycle/clone_queue.h"
#include "remote/lifecycle/restorer.h"
#include "remote/migration/migration_source.h"
#include "remote/process/records/guest_injector.h"
#include "remote/process/records/guest_registry.h"

namespace omx {

void GuestStops::take_stops() {
    int status;
    rusage usage;
    for (pid_t tid; (tid = wait4(-1, &status, __WALL | WNOHANG, &usage)) > 0;) on_wait(HomeTid(tid), status, usage);
}

void GuestStops::on_wait(HomeTid tid, int status, const rusage& usage) {
    record_stop(tid.value, status);
    auto t = guests_.thread(tid);
    if (t) journals_.before_stop(*t);
    if (WIFSTOPPED(status)) {
        if (t) on_stop(*t, status);
        else clones_.on_unknown_stop(tid);
        return;
    }
    if (t && t->process->listener && t->process->listener->stops()) t->process->listener->stops()->forget(tid);
    // A leader's end is reported when all other threads have been reaped.
    if (auto p = guests_.process(HomePid(tid.value))) return on_process_end(*p, status, usage);
    if (t) on_thread_end(*t);
    else clones_.clone_lost_thread(tid);
}

void GuestStops::on_stop(Thread& t, int status) {
    int event = status >> 16, signal = WSTOPSIG(status);
    if (auto listener = t.process->listener; listener && listener->stops())
        if (auto call = listener->stops()->on_stop(t.tid, status, t.injected || t.lent_moment ? PTRACE_SYSCALL : PTRACE_CONT))
            return forwarder_.on_call(*listener, *call);
    t.rest_of_transfer.on_stop(t);
    follow_rewritten_site(t);
    if (t.injected) return injector_.on_injected_stop(t, status);
    if (t.mask_behind_handing_back && masks_.hands_back(t, status)) return;
    if (t.process->arrival) return;                           // until home says that it may go on
    int entering_handler = std::exchange(t.entering_handler, 0);
    switch (event) {
        case 0: break;
        case PTRACE_EVENT_SECCOMP: return on_trace_stop(t);
        case PTRACE_EVENT_CLONE: case PTRACE_EVENT_FORK: case PTRACE_EVENT_VFORK: return clones_.on_clone_event(t);
        case PTRACE_EVENT_EXEC: return restorer_.on_exec_event(t);
        case PTRACE_EVENT_STOP:
            if (signal == SIGTRAP) return signals_.on_interrupted(t);
            return injector_.resume(t, {PTRACE_LISTEN, 0});             // a group stop: it stays stopped until SIGCONT
        default: return injector_.resume(t);
    }
    if (signal == (SIGTRAP | 0x80)) return clones_.on_call_end_stop(t);
    if (entering_handler && signal == SIGTRAP) return signals_.on_handler_entered(t, entering_handler);
    signals_.on_delivery(t, signal);
}

// Held by the filter before a call whose registers may have to be rewritten.
void GuestStops::on_trace_stop(Thread& t) {
    if (!t.process->listener) return restorer_.on_stub_exec_stop(t);
    if (!tracee::registers(t.tid, t.at_stop)) return;
    if (t.at_stop.rip >= VSYSCALL_ADDR) return forwarder_.answer_vsyscall(t);
    auto nr = static_cast<uint32_t>(t.at_stop.orig_rax);
    if (nr == SYS_rt_sigreturn && t.process->stage != Process::Stage::running) return restorer_.start_image(t);
    if (t.process->homing && !clones_.has_to_clone(t)) return note_held_wait(t), injector_.rerun_held_call(t);             // at home
    if (nr == SYS_mremap && split_remaps_.should_go_home(t)) {
        source_.bring_home(*t.process, "it remaps memory that is in several pieces on its node", "");
        return injector_.rerun_held_call(t);
    }
    if (remote_accesses_.on_held_call(t)) return;
    if (nr == SYS_rt_sigreturn) return signals_.on_sigreturn(t);
    if (nr == SYS_execve || nr == SYS_execveat) return restorer_.request_exec(t);
    if (auto row = find_row(nr); !row || row->stopped_when.empty()) return clones_.request_clone(t);
    if (timekeeper_.begin_timed_call(t)) return;
    note_held_wait(t);
    forwarder_.go_home_for(t, 0, nr, call_arguments(t.at_stop), kTooManyTimedWaits);
}

// What home said to a call that is held in a stop.
void GuestStops::held_reply(Thread& t, const GuestCall& call, const Reply& reply) {
    if (is_clone_probe(call.nr, call.args)) return injector_.rerun_held_call(t);
    if (call.nr == SYS_clone) return clones_.on_clone_reply(t, reply);
    if (call.nr == SYS_futex) return remote_accesses_.on_reply(t, call, reply);
    if (call.before_handler) return masks_.on_next_signal(t, reply);
    if (reply.head.restart) return injector_.rerun_held_call(t);
    if (call.nr == SYS_getpgrp) return forwarder_.go_home_for(t, 0, SYS_clone, {}, kTooManyProcesses);     // see on_call_end_stop
    if ((call.nr == SYS_execve || call.nr == SYS_execveat) && reply.head.result == 0) return restorer_.begin_exec(t);
    if (call.nr == SYS_rt_sigprocmask) {             // see on_sigreturn
        follow_mask(t, call.args);
        if (t.process->homing) return injector_.rerun_held_call(t);
        return signals_.finish_sigreturn(t);
    }
    injector_.skip_held_call(t, reply.head.result);
}

// ---- ends ----

void GuestStops::on_thread_end(Thread& t) {
    auto tid = t.tid;
    auto& p = *t.process;
    t.call.end();
    guests_.remove_thread(tid);
    signals_.take_over_signals(p, tid);
    clones_.clone_lost_thread(tid);
    if (p.homing) source_.ask_to_leave(p);
}

void GuestStops::on_process_end(Process& p, int status, const rusage& usage) {
    using namespace std::chrono;
    auto pid = p.pid;
    // A signal that was to interrupt the old program may come behind its exec, as natively, and ends the new one then.
    bool struck = WIFSIGNALED(status) && p.last_signal[WTERMSIG(status)].si_signo == WTERMSIG(status);
    if (p.stage != Process::Stage::running && !p.killed && !struck)
        p.image_error = WIFSIGNALED(status) ? fmt::format("the stub was killed by signal {}", WTERMSIG(status))
                                            : fmt::format("the stub ended with status {}", WEXITSTATUS(status));
    registry_.forget(p, ProgramEnd::exit);
    split_remaps_.forget(pid);
    auto& [own, childrens] = timekeeper_.keep_use_of_ended(p, usage);
    if (p.awaited) OMX_DEBUG("{}: wasn't needed", pid.value);
    else if (p.lost) link_.send(FrameType::lost, 0, LostFrame{pid, p.lost->first, p.lost->second});
    else if (p.image_error) link_.send(FrameType::image_done, 0, ImageDone{pid, *p.image_error});
    else
        link_.send(FrameType::gone, 0,
                   GoneFrame{.pid = pid,
                             .wait_status = p.dies_of.value_or(status),
                             .user_us = in_us(usage.ru_utime),
                             .system_us = in_us(usage.ru_stime),
                             .max_rss_kib = static_cast<uint64_t>(usage.ru_maxrss),
                             .wall_us = static_cast<uint64_t>(
                                 duration_cast<microseconds>(steady_clock::now() - p.since).count()),
                             .in_all = {own.user_us, own.system_us, childrens.user_us, childrens.system_us}});
    auto threads = p.threads;
    source_.stays_behind(p);
    guests_.remove_process(pid);
    // The base of a family may outlive all guests that share its listener.
    if (p.listener && p.listener->over()) loop_.unwatch_readable(p.listener->fd());
    for (pid_t tid : threads) clones_.clone_lost_thread(HomeTid(tid));
    source_.bring_who_is_alone();
    restorer_.start_waiting_stubs();
}

}  // namespace omx
