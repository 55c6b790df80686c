// A guest's call: trapped here, made by its deputy at home, answered here.
#include "remote/forwarding/syscalls/syscall_forwarder.h"

#include <asm/ioctls.h>
#include <sys/mman.h>
#include <sys/syscall.h>

#include <csignal>

#include "protocol/metadata/names.h"
#include "protocol/syscalls/judges.h"
#include "protocol/syscalls/remote_memory.h"
#include "protocol/wire/reasons.h"
#include "remote/base/debug.h"
#include "remote/files/cache/descriptor_calls.h"
#include "remote/files/cache/file_calls.h"
#include "remote/files/cache/program_states.h"
#include "remote/files/delegation/delegations.h"
#include "remote/files/mappings/guest_mappings.h"
#include "remote/forwarding/island/journals.h"
#include "remote/forwarding/island/site_rewriting.h"
#include "remote/forwarding/signals/signal_delivery.h"
#include "remote/forwarding/signals/signal_masks.h"
#include "remote/forwarding/syscalls/ethtool.h"
#include "remote/forwarding/syscalls/libuv.h"
#include "remote/forwarding/time/timekeeper.h"
#include "remote/lifecycle/clone_queue.h"
#include "remote/lifecycle/guest_stops.h"
#include "remote/lifecycle/restorer.h"
#include "remote/links/home/home_session.h"
#include "remote/links/home/one_way_calls.h"
#include "remote/migration/migration_source.h"
#include "remote/process/records/guest_injector.h"
#include "remote/process/records/guest_registry.h"
#include "remote/process/records/worker_setup.h"

namespace omx {
namespace {

// Replies find their thread without a search of their own: its number is in the call's.
HomeTid caller_of(uint64_t id) { return HomeTid(static_cast<pid_t>(id & 0x7fffffff)); }

// The argument that says most about why a call can't be served: the command of an ioctl, the option of a prctl.
std::string describe(uint32_t nr, const CallArgs& args) {
    switch (nr) {
        case SYS_ioctl: case SYS_fcntl: return fmt::format("{}(…{:#x})", call_name(nr), args[1]);
        case SYS_prctl:
        case SYS_arch_prctl:
        case SYS_clone:
        case SYS_unshare: return fmt::format("{}({:#x}…)", call_name(nr), args[0]);
        case SYS_mmap:
            return fmt::format("mmap(…{}, {:#x}, {:#x}, {}…)", args[1], args[2], args[3], static_cast<int>(args[4]));
        default: return find_row(nr) ? std::string(call_name(nr)) : fmt::format("system call {}", nr);
    }
}

}  // namespace

void SyscallForwarder::on_listener(Listener& l) {
    if (auto call = l.receive()) return on_call(l, *call);
    // The last task under it is on its way out and will be reaped soon. Until then a listener never stops being
    // readable, and looking at it again and again would keep just that task from its CPU.
    if (l.over()) loop_.unwatch_readable(l.fd());
}

void SyscallForwarder::on_call(Listener& l, const seccomp_notif& n) {
    HomeTid tid(static_cast<pid_t>(n.pid));
    CallArgs args;
    std::copy_n(n.data.args, args.size(), args.begin());
    auto nr = static_cast<uint32_t>(n.data.nr);
    auto t = guests_.thread(tid);
    if (!t) {                          // can't be: a new thread is held until it is known
        OMX_DEBUG("thread {}: nobody knows it, yet it calls {}", tid.value, nr);
        kill(tid.value, SIGKILL);
        return;
    }
    if (t->process->killed) return;                 // it dies without an answer
    t->process->cpu.traps++;
    journals_.before_call(*t, nr, args);
    if (t->injected) {
        injector_.on_injected_call(*t, n.id, nr);
        return;
    }
    if (t->process->homing) interrupt(*t);                                    // it may have been let go on: see rest
    if (t->process->homing && !goes_ahead_home(*t, nr, args)) {                        // it begins anew at home
        l.answer(n.id, -abi::kErestartNoIntr);
        return;
    }
    t->call_site = n.data.instruction_pointer;
    watch_return_from_rest(*t);
    t->maps_shared = 0;
    t->maps_file.reset();
    t->transfer.reset();
    t->restart_is_ours = false;
    if (t->made_again.nr != nr || t->made_again.rip + 2 != t->call_site) t->made_again = {};
    put_in_time_left(*t, nr, args);
    if (t->process->stage != Process::Stage::running) restorer_.on_stub_call(*t, n.id, nr, args);
    else if (t->process->homing) source_.begin_on_the_way(*t, n.id, nr, args);
    else begin_call(*t, n.id, nr, args);
}

void SyscallForwarder::begin_call(Thread& t, uint64_t notification, uint32_t nr, const CallArgs& args) {
    auto placement = place_of(nr, args);
    OMX_DEBUG("{}: {} {}", t.tid.value, call_name(nr), name(placement.place));
    const bool finds_nothing = busy_polls_.finds_nothing(t, nr, args);
    if (nr == SYS_rt_sigsuspend && t.masked_call && GuestAddr(args[0]) == t.mask_address) {  // ours: become_sigsuspend
        t.process->listener->proceed(notification);
        return;
    }
    if (nr == SYS_rseq || nr == SYS_getcpu) return begin_cpu_number_call(t, notification, nr, args);
    GuestCall call{.notification = notification, .nr = nr, .args = args};
    if (signal_comes_first(t, call)) return interrupt_call(t, call, restart_of_not_begun(t, nr, args));
    if (nr == SYS_rt_sigprocmask && mask_stays_here(t, args)) {
        t.process->listener->proceed(notification);
        return;
    }
    if (nr == SYS_rt_sigaction && masks_.tells_action(t, args)) {
        t.process->listener->proceed(notification);
        return;
    }
    if (auto id = ProgramStates::answer(t, call)) {
        one_way_.count_lookups(nr);
        t.process->listener->answer(notification, *id);
        return;
    }
    if (nr == SYS_mmap && setup_.loads_code_at_home && args[2] & PROT_EXEC && !(args[3] & MAP_ANONYMOUS))
        return go_home_for(t, notification, nr, args, kLoadsCodeAtHome);
    bool uses_files = placement.place == Place::forward || (nr == SYS_mmap && placement.place == Place::life);
    if ((uses_files || placement.place == Place::cached) && files_.serves(t, call)) return;
    if (uses_files && delegations_.serves(t, call)) return;
    bool ends = nr == SYS_exit || nr == SYS_exit_group;
    if (placement.place != Place::local && !(ends && hides_from_signals(t))) masks_.tell_mask(t);
    if (placement.place == Place::forward && hands_back_first(t, call)) return;
    if (finds_nothing) {
        one_way_.count_lookups(nr);
        t.process->listener->answer(notification, 0);
        return;
    }
    switch (placement.place) {
        case Place::local:
            if (row_of(nr).noted) note_sleep(t, nr, args), t.process->knows = guests_.moments().advance();
            t.process->listener->proceed(notification);
            return;
        case Place::cached:
            if (answered_here(t, notification, nr, args)) return;
            [[fallthrough]];
        case Place::forward: case Place::tell:
            if (is_ethtool_call(nr, args)) return begin_ethtool_call(t, call);
            if (is_long_with_control_data(t, nr, args))
                return go_home_for(t, notification, nr, args, "so long a message with ancillary data can't be divided");
            if (begins_shorter_write(t, call) || begins_long_transfer(t, call)) return;
            forward(t, notification, nr, args);
            return;
        case Place::both:
            if (nr == SYS_msync) return mappings_.sync_shared(t, notification, args);
            forward(t, notification, nr, args, true);
            return;
        case Place::life: return begin_life_call(t, notification, nr, args);
        case Place::home:
            if (is_libuvs_wish_for_a_ring(t.tid, nr, args, t.process->memory, contents_))
                return void(t.process->listener->answer(notification, -ENOSYS));
            // libseccomp tries this to see whether the call exists, and every kernel refuses the flags.
            if (nr == SYS_seccomp && static_cast<uint32_t>(args[0]) == SECCOMP_SET_MODE_STRICT && static_cast<uint32_t>(args[1]))
                return void(t.process->listener->answer(notification, -EINVAL));
            return go_home_for(t, notification, nr, args, placement.why);
        case Place::memory_of: return begin_memory_call(t, notification, nr, args, placement.why);
        case Place::deny: return lose(*t.process, nr, args, placement.why);
    }
}

void SyscallForwarder::begin_cpu_number_call(Thread& t, uint64_t notification, uint32_t nr, const CallArgs& args) {
    if (!t.process->folds_cpus) return void(t.process->listener->proceed(notification));
    auto result = setup_.numbering->answer(t, nr, args);
    if (result) t.process->listener->answer(notification, *result);
    else go_home_for(t, notification, nr, args, kNeedsRealCpuNumbers);
}

// The size of its buffer follows from a command in memory, so it travels in an argument that ioctl does not have.
void SyscallForwarder::begin_ethtool_call(Thread& t, GuestCall call) {
    t.process->memory.through(t.tid);
    call.args[3] = ethtool_query_bytes(t.process->memory, call.args[2]);
    if (call.args[3]) forward(t, call.notification, call.nr, call.args);
    else go_home_for(t, call.notification, call.nr, call.args, "only the common queries of SIOCETHTOOL are forwarded");
}

void SyscallForwarder::begin_life_call(Thread& t, uint64_t notification, uint32_t nr, const CallArgs& args) {
    bool alone = guests_.living(*t.process) <= 1;
    if (nr == SYS_exit) t.exiting = true;
    bool ends_process = nr == SYS_exit_group || (nr == SYS_exit && alone);
    // The end of a process is native: home hears of it when nothing of the guest runs any more (F11). One thread of
    // several is told without waiting: whatever its joiner does at home comes behind that, and home lets it end first.
    if (nr == SYS_exit && !ends_process) one_way_.tell_later({t.tid, SYS_exit, {args[0]}});
    if (nr == SYS_exit || ends_process) { t.process->listener->proceed(notification); return; }
    forward(t, notification, nr, args);
}

// The kernel kills a thread that leaves this stop at another address. So it is neither held here nor made to call again.
void SyscallForwarder::answer_vsyscall(Thread& t) {
    auto regs = t.at_stop;
    const auto nr = static_cast<uint32_t>(regs.orig_rax);
    const auto args = call_arguments(regs);
    const bool is_folded = nr == SYS_getcpu && t.process->folds_cpus;
    const auto result = is_folded ? setup_.numbering->answer(t, nr, args) : timekeeper_.told_time(t, nr, args);
    if (result && *result != -EFAULT) {  // For a bad pointer, the kernel raises SIGSEGV.
        end_call(regs, *result);
        tracee::set_registers(t.tid, regs);
    }
    if (t.process->homing || t.process->frozen) interrupt(t);  // This stop may have consumed the former interrupt.
    tracee::resume(t.tid);
}

bool SyscallForwarder::answered_here(Thread& t, uint64_t notification, uint32_t nr, const CallArgs& args) {
    auto result = timekeeper_.told_time(t, nr, args);
    if (!result && HomeUsage::is_question(nr, args)) result = timekeeper_.answer_usage(t, nr, args);
    else if (!result && nr != SYS_clock_gettime) result = timekeeper_.cpu_timer_call(t, nr, args);
    if (result) t.process->listener->answer(notification, *result);
    return result.has_value();
}

// False: the guest is being ended.
bool SyscallForwarder::forward(Thread& t, uint64_t notification, uint32_t nr, const CallArgs& args, bool both) {
    std::optional<Link::Together> together;
    if (!both || nr != SYS_lseek) delegations_.before_call(*t.process, nr, args);       // that one is their own
    if (changes_view_of_names(nr)) t.process->names_from.reset();
    descriptors_.before_forwarding(t, nr, args);
    if (changed_by(nr) == Changes::rights || nr == SYS_unshare) t.process->ids.reset();
    if (one_way_.has_more_to_tell()) together.emplace(link_);
    one_way_.tell_the_rest();
    auto& memory = t.process->memory;
    memory.through(t.tid);
    memory.take_missing(), memory.take_met_remote();
    scratch_.clear();
    Writer w(scratch_);
    auto encoded = encode_call(t.tid, nr, args, memory, w);
    if (memory.take_is_gone()) return false;  // A checkpoint could keep home's EFAULT or short count as the call's result.
    if (auto missing = memory.take_missing()) {
        mappings_.wait_for_content(t, notification, *missing);
        return true;
    }
    if (memory.take_met_remote() && !t.transfer)
        return go_home_for(t, notification, nr, args, fmt::format("its buffer is in shared memory, {}", remote_memory::kStaysWithSharers)), true;
    if (!encoded) {
        lose(*t.process, nr, args, encoded.error().what);
        return false;
    }
    mappings_.tell_stores(*t.process, nr, args);
    const uint64_t id = ++last_call_ << 32 | static_cast<uint32_t>(t.tid.value);
    t.call.send({.id = id, .notification = notification, .nr = nr, .both = both, .args = args,
                 .since = std::chrono::steady_clock::now()});
    t.wanted_limit = wanted_limit(t, nr, args);
    delegations_.ask(t);
    link_.give(FrameType::call, id, scratch_);
    return true;
}

void SyscallForwarder::on_reply(uint64_t id, View body) {
    auto t = guests_.thread(caller_of(id));
    if (clones_.takes_unawaited_reply(id, caller_of(id), body)) return;
    if (!t || !t->call.awaits(id)) return;                  // it has died meanwhile
    // A stopped thread's memory can be written, a dead one's can't, and its number isn't given to another before we
    // have reaped it: no check of the notification's id is needed before writing.
    GuestCall call = t->call.current();
    if (!HomeUsage::is_question(call.nr, call.args)) t->process->cpu.at_home.outdate();
    journals_.before_call(*t, call.nr, call.args);
    auto& memory = t->process->memory;
    memory.through(t->tid);
    UnwrittenMemory unwritten(memory);
    auto reply = apply_reply(body, call.nr, call.args, call.both ? static_cast<GuestMemory&>(unwritten) : memory);
    if (!reply) return session_.link_ended(reply.error());
    OMX_DEBUG("{}: {} = {} (restart {})", t->tid.value, call_name(call.nr), reply->head.result, reply->head.restart);
    if (call.nr == SYS_times && reply->head.result >= 0 && !reply->head.restart)
        reply->head.result = t->process->cpu.at_home.steady_ticks(reply->head.result);
    busy_polls_.on_reply(*t, reply->head);
    t->process->knows = guests_.moments().now();
    if (!reply->head.restart) t->told = 0;
    if (!files_.on_reply(*t, call, *reply))
        return session_.link_ended({"what home sent about a file makes no sense", EPROTO});
    if (reply->head.restart == kComeHome && call.nr != SYS_futex) return come_home(*t, call, reply->attachment);
    if (t->call.was_left()) return source_.answer_at_rest(*t, call, reply->head);
    bool refused = reply->head.result < 0 || reply->head.restart;
    if (!refused && locks_memory(call.nr, call.args)) return mappings_.finish_lock(*t, call, *reply);
    if (call.nr == SYS_mmap && call.notification && !reply->head.restart) return mappings_.finish_mmap(*t, call, *reply);
    if (changes_view_of_names(call.nr)) t->process->names_from.reset();           // home may have told of it while it was on its way
    t->call.end();
    if (delegations_.on_reply(*t, call, reply->head)) return;
    mappings_.look_at_shared();
    if (call.notification) finish_call(*t, call, *reply);
    else stops_.held_reply(*t, call, *reply);
}

void SyscallForwarder::finish_call(Thread& t, const GuestCall& call, const Reply& reply) {
    auto& listener = *t.process->listener;
    if (t.transfer) return go_on_transferring(t, call, reply.head);
    if (reply.head.restart && !reply.attachment.empty()) t.overtaken_write.overtaken({call.nr, call.args}, t.process->memory);
    if (reply.head.restart) return interrupt_call(t, call, reply.head.restart);
    t.overtaken_write.made({call.nr, call.args}, reply.head.result);
    t.made_again = {};
    bool failed = reply.head.result < 0 && reply.head.result > -4096;
    bool copies = call.nr == SYS_process_vm_readv || call.nr == SYS_process_vm_writev;
    if (copies && !failed) return finish_memory_copy(t, call);
    if (!failed) after_call(t, call, reply.head.result);
    if (call.both && !failed) listener.proceed(call.notification);
    else {
        journals_.reopen(t);
        t.rest_of_transfer.on_result(t, call.nr, reply.head.result);
        listener.answer(call.notification, reply.head.result);
    }
}

// What is to be done here when home's half of a call has succeeded.
void SyscallForwarder::after_call(Thread& t, const GuestCall& call, int64_t result) {
    switch (call.nr) {
        case SYS_rt_sigprocmask: return follow_mask(t, call.args);
        case SYS_rt_sigaction: return note_handler(t, call.args);
        case SYS_rt_sigpending: return note_pending_call(t, call);
        case SYS_signalfd: case SYS_signalfd4: note_pending_call(t, call); [[fallthrough]];
        case SYS_timer_create: case SYS_timer_settime: case SYS_timer_delete:
        case SYS_rt_sigtimedwait: return timekeeper_.note_timer_call(t, call.nr, call.args);
        case SYS_timer_gettime: return timekeeper_.correct_time_left(t, call.args);
        case SYS_setrlimit: case SYS_prlimit64: return mappings_.follow_limit(t, call);
        default: return timekeeper_.on_home_answer(t, call, result);
    }
}

// Its thread waits at a call that only home can make: in a notification, or (0) in a TRACE stop.
void SyscallForwarder::go_home_for(Thread& t, uint64_t notification, uint32_t nr, const CallArgs& args, std::string_view why) {
    source_.bring_home(*t.process, fmt::format("{}: {}", describe(nr, args), why), std::string(call_name(nr)));
    if (!t.process->homing || t.process->killed) return;       // it ends here
    if (notification) t.process->listener->answer(notification, -abi::kErestartNoIntr);
    else injector_.rerun_held_call(t);
}

// Home knows better than the table that a call can only be made there.
void SyscallForwarder::come_home(Thread& t, const GuestCall& call, View reason) {
    t.call.end();
    go_home_for(t, call.notification, call.nr, call.args,
                std::string_view(reinterpret_cast<const char*>(reason.data()), reason.size()));
}

// Neither here nor at home: the guest ends, with the reason.
void SyscallForwarder::lose(Process& p, uint32_t nr, const CallArgs& args, std::string_view why) {
    auto text = fmt::format("{} can't be done away from home yet: {}", describe(nr, args), why);
    OMX_DEBUG("{}: lost: {}", p.pid.value, text);
    if (!p.lost) p.lost.emplace(std::move(text), std::string(call_name(nr)));
    kill_guest(p);
}

void SyscallForwarder::join(GuestRegistry& registry) {
    registry.add({.forget = [this](Process& p, ProgramEnd) {
        for (pid_t tid : p.threads) guests_.thread(HomeTid(tid))->call.end();
        busy_polls_.forget(p.pid);
    }});
}

}  // namespace omx
