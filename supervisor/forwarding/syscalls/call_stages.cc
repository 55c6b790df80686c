// The path of a forwarded call at home. It passes the stages of `on_call` when it arrives, and those of `start_call` as
// soon as its deputy is free. The first stage that does not pass it on decides what becomes of it.
#include <linux/close_range.h>
#include <linux/magic.h>
#include <linux/nsfs.h>
#include <sys/ioctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/vfs.h>

#include <algorithm>

#include "loader/os/local_files.h"
#include "loader/os/mount_kinds.h"
#include "loader/os/task_status.h"
#include "protocol/base/clocks.h"
#include "protocol/base/kernel_abi.h"
#include "protocol/recorder/precondition.h"
#include "protocol/syscalls/clone_probe.h"
#include "protocol/syscalls/judges.h"
#include "protocol/syscalls/marshal_sizes.h"
#include "protocol/syscalls/transfer_piece.h"
#include "supervisor/base/counters/stats.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/base/options/reasons.h"
#include "supervisor/checkpoints/guard/call_guard.h"
#include "supervisor/files/cache/metadata_server.h"
#include "supervisor/files/delegation/late_writes.h"
#include "supervisor/files/mappings/deputy_mappings.h"
#include "supervisor/files/procfs/home_procfs.h"
#include "supervisor/forwarding/signals/signal_router.h"
#include "supervisor/forwarding/syscalls/left_calls.h"
#include "supervisor/forwarding/syscalls/one_way_failures.h"
#include "supervisor/forwarding/syscalls/syscall_server.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/process/open_files/container_procfs.h"
#include "supervisor/process/parasite/full_table.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/programs/policy/confinement.h"

namespace omx {

namespace {

// No process has this pid. libomxsup asks for its session, since a guest sees no tracer (docs/reference/library.md).
constexpr pid_t kAsksForSupervisor = -0x4f4d58;
// The clocks of two machines drift apart by 50 µs a second at most.
constexpr std::chrono::seconds kClocksToldEvery{1};
constexpr ReplyHead kRestartCall{.result = -EINTR, .restart = abi::kErestartNoIntr};

// After such a call the supervisor's own rights no longer stand for those of the process.
bool changes_identity(const CallHead& head) {
    switch (head.nr) {
        case SYS_setrlimit:
            return head.args[0] == RLIMIT_FSIZE;
        case SYS_prlimit64:
            return head.args[1] == RLIMIT_FSIZE && head.args[2] != 0;
        case SYS_unshare:
            return head.args[0] & kNamespacesOfHome;
        default:
            return changed_by(head.nr) == Changes::rights;
    }
}

// The caches and delegations know one descriptor table and one working directory for each process.
bool sets_thread_apart(const DeputyThread& t, const CallHead& head) {
    const auto is_other = [&](const auto& each) {
        return each.first != t.tid && !each.second->call.has_ended() && !each.second->exit_expected;
    };
    const bool unshares = head.nr == SYS_unshare ? head.args[0] & (CLONE_FS | CLONE_FILES | CLONE_NEWNS)
                                                 : head.args[2] & CLOSE_RANGE_UNSHARE;
    return unshares && std::ranges::any_of(t.process->threads, is_other);
}

// Without flags, only the descriptor of a setns tells the kind of its namespace.
bool enters_namespace_of_node(const DeputyThread& t, const CallHead& head) {
    if (head.args[1]) return false;
    const auto space = borrow_descriptor(t, static_cast<int>(head.args[0]));
    if (!space || MountView().of_descriptor(space->get()).is_served) return false;
    struct statfs system{};
    if (fstatfs(space->get(), &system) < 0 || system.f_type != NSFS_MAGIC) return false;
    return static_cast<uint64_t>(ioctl(space->get(), NS_GET_NSTYPE)) & kNamespacesOfTheNode;
}

bool limits_own_addresses(const DeputyThread& t, const CallHead& head) {
    const auto limits_addresses = [](uint64_t resource) { return resource == RLIMIT_AS || resource == RLIMIT_DATA; };
    if (head.nr != SYS_prlimit64) return head.nr == SYS_setrlimit && limits_addresses(head.args[0]);
    const auto target = static_cast<pid_t>(head.args[0]);
    const bool is_own = !target || t.process->threads.contains(t.process->ids.find(target));
    return limits_addresses(head.args[1]) && head.args[2] != 0 && is_own;
}

// A few one-way calls can be posted together with one of these calls, which saves the deputy a wake-up.
bool takes_one_way_calls_along(const DeputyThread& t, uint32_t nr) {
    constexpr size_t kFew = 8;
    constexpr std::array<uint32_t, 13> kCalls{SYS_openat, SYS_access, SYS_newfstatat, SYS_readlink, SYS_faccessat2,
                                              SYS_pipe,   SYS_pipe2,  SYS_close,      SYS_dup2,     SYS_wait4,
                                              SYS_unlink, SYS_getcwd, SYS_statx};
    // Another thread could see their effects too late.
    if (t.process->threads.size() > 1 || t.told.waiting.size() > kFew) return false;
    if (t.told.may_wait() || std::ranges::any_of(t.told.waiting, may_be_refused)) return false;
    return std::ranges::find(kCalls, nr) != kCalls.end();
}

}  // namespace

void SyscallServer::on_call(const CallOrigin& from, View body) {
    static constexpr std::array kStages{&SyscallServer::drop_if_outdated, &SyscallServer::take_one_way_call,
                                        &SyscallServer::match_earlier_call, &SyscallServer::yield_to_signals,
                                        &SyscallServer::wait_for_deputy};
    const auto head = peek_call(body);
    if (!head) return session_.link_lost(head.error());
    if (told_by_ != HomeTid() && head->tid != told_by_) see_to_told();
    auto* t = table_.thread(head->tid);
    if (!t) return;
    IncomingCall call{*t, *head, from, body};
    if (!pass_through(kStages, call)) return;
    // Its guest is stopped, so home must not get ahead with its half.
    const bool is_to_stop = t->process->stopped && has_two_halves(head->nr, head->args);
    start_call(call);
    if (is_to_stop && t->call.is_posted()) interrupt(*t);
}

void SyscallServer::start_call(IncomingCall& call) {
    static constexpr std::array kStages{&SyscallServer::check_place,       &SyscallServer::report_known_error,
                                        &SyscallServer::end_at_size_limit, &SyscallServer::free_kept_memory,
                                        &SyscallServer::guard_checkpoint,  &SyscallServer::run_special_call,
                                        &SyscallServer::serve_proc_file};
    OMX_EXPECT(call.thread.call.is_idle() && !call.thread.call.has_guest_call(), call.head.tid.value);
    if (is_clone_probe(call.head.nr, call.head.args)) return carry_out(call, verdict::AnswerNow{kRestartCall});
    count_call(call);
    if (pass_through(kStages, call)) carry_out(call, run_in_deputy(call));
}

void SyscallServer::start_queued_call(Thread& t) {
    const auto [from, body] = t.call.take_queued();
    const auto head = peek_call(body);
    if (!OMX_EXPECT(head, t.tid.value)) return;
    IncomingCall call{t, *head, from, body};
    start_call(call);
}

void SyscallServer::end_thread(HomeTid tid) {
    if (!table_.thread(tid)) return;
    const marshal::CallHeader exit{.tid = tid.value, .nr = SYS_exit, .args = {}};
    on_call({}, std::as_bytes(std::span(&exit, 1)));
}

bool SyscallServer::pass_through(std::span<const Stage> stages, IncomingCall& call) {
    for (const auto stage : stages) {
        const auto decision = (this->*stage)(call);
        if (std::holds_alternative<verdict::Pass>(decision)) continue;
        carry_out(call, decision);
        return false;
    }
    return true;
}

void SyscallServer::carry_out(const IncomingCall& call, const CallVerdict& decision) {
    auto& [t, head, from, body, reads_file] = call;
    if (const auto* answer = std::get_if<verdict::AnswerNow>(&decision)) {
        answer_without_deputy(head, from, answer->head);
    } else if (std::holds_alternative<verdict::Postpone>(decision)) {
        // A signal that comes before the guest repeats the call must find it begun, as in a migration.
        if (head.nr != SYS_futex && misses_signals(head)) return answer_not_begun(t, head, from, body, false);
        answer_without_deputy(head, from, kRestartCall);
    } else if (const auto* send_home = std::get_if<verdict::SendHome>(&decision)) {
        auto active = call_without_buffers(head, from);
        if (setup_.trace_file) active.text = fmt::format("{}(…)", call_name(head.nr));
        t.call.begin(std::move(active));
        reply(t, {0, kComeHome}, std::as_bytes(std::span(send_home->why)), "supervisor");
    } else if (const auto* refusal = std::get_if<verdict::RefuseCall>(&decision)) {
        stats_.not_yet[std::string(call_name(head.nr))]++;
        t.process->state.doom({fmt::format("{} was refused at home: {}", call_name(head.nr), refusal->why)});
        t.process->state.ask(Next::kill_guest);
    }
}

// The call has crossed its thread's end, or an exec, on the link.
CallVerdict SyscallServer::drop_if_outdated(IncomingCall& call) {
    const auto& state = call.thread.process->state;
    if (call.thread.call.has_ended() || state.is_exiting() || state.has_outdated_guest()) return verdict::Taken{};
    return verdict::Pass{};
}

CallVerdict SyscallServer::take_one_way_call(IncomingCall& call) {
    if (!call.from.ours()) return verdict::Pass{};
    if (guard_.defers_one_way_call(call.thread, call.head, call.body)) return verdict::Taken{};
    if (call.head.nr == SYS_exit) return verdict::Pass{};
    on_told(call.thread, call.head, call.body);
    return verdict::Taken{};
}

// The guest may repeat a call that it has left for a migration. That one is still running, or is over.
CallVerdict SyscallServer::match_earlier_call(IncomingCall& call) {
    auto& [t, head, from, body, reads_file] = call;
    if (t.interrupted && signals_.is_ended_by_signals(t, head, from)) return verdict::Taken{};
    switch (t.call.recognise(head, from, t.process->homecoming != nullptr)) {
        case DeputyCall::Repetition::none:
            return verdict::Pass{};
        case DeputyCall::Repetition::running:
            break;
        case DeputyCall::Repetition::finished:
            if (const auto kept = t.call.take_kept()) begin_reply().raw(kept->body.data(), kept->body.size());
            send_reply(from);
            break;
        case DeputyCall::Repetition::handler:
            if (probes_stream_in_use(t, head)) return verdict::AnswerNow{{.result = -ESPIPE}};
            if (!queue(call)) break;
            t.call.ask_to_leave();
            interrupt(t);
    }
    return verdict::Taken{};
}

// Nothing would interrupt a call that has crossed a signal on the link, so it restarts after the handler. The same
// holds for one that would block the signal, which would then be pending where home cannot see it.
CallVerdict SyscallServer::yield_to_signals(IncomingCall& call) {
    auto& [t, head, from, body, reads_file] = call;
    // The guest is probably dead by now, and an exec would escape the signal.
    if (!from.ours() && signals_.fatal_signal_in_flight(*t.process)) return verdict::Postpone{};
    if (const auto& signals = t.process->signals_in_flight; signals.count() && misses_signals(head)) {
        const auto sink = sink_of_long_write(t, head.nr, head.args, body.size());
        // The node shortens a write that is overtaken again and again, which only a handler in its thread may do.
        const bool is_deaf = sink == Sink::stream && t.call.is_idle() &&
                             signals.are_all_in(TaskStatus(t.tid).mask("SigBlk") & ~t.blocked_for_call);
        if (sink == Sink::file || is_deaf) return verdict::Pass{};
        answer_not_begun(t, head, from, body);
        return verdict::Taken{};
    }
    // A stopped guest could not make its half of a clone.
    if (t.process->stopped && head.nr == SYS_clone && has_two_halves(head.nr, head.args))
        return verdict::AnswerNow{kRestartCall};
    return verdict::Pass{};
}

CallVerdict SyscallServer::wait_for_deputy(IncomingCall& call) {
    auto& [t, head, from, body, reads_file] = call;
    failures_.queue_placeholders(t);
    if (!takes_one_way_calls_along(t, head.nr)) see_to_told(t);
    const bool is_held_up = t.process->undo || late_writes_.holds_up(t, body) || is_behind_slow_calls(t, head.nr);
    if (head.nr == SYS_clone && !is_clone_probe(head.nr, head.args) && (is_held_up || t.told.may_wait()))
        return verdict::AnswerNow{kCloneIsHeldUp};
    switch (t.call.admission(head.nr, is_held_up)) {
        case DeputyCall::Admission::start:
            return verdict::Pass{};
        case DeputyCall::Admission::retry:
            return verdict::AnswerNow{kRestartCall};
        case DeputyCall::Admission::conflict:
            session_.link_lost({fmt::format("thread {} made two calls at once", head.tid.value)});
            break;
        case DeputyCall::Admission::queue:
            // Only the supervisor's own work can be ahead of an exit, and the guest does not wait for that.
            if (queue(call) && head.nr == SYS_exit && !t.told.may_wait()) see_it_end(head.tid);
    }
    return verdict::Taken{};
}

// False if the node has exceeded its limit.
bool SyscallServer::queue(const IncomingCall& call) {
    size_t bytes = call.body.size();
    for (const auto& [tid, t] : table_.threads())
        if (const auto* queued = t->call.queued()) bytes += queued->body.size();
    if (bytes > setup_.limits.queue_bytes) {
        session_.too_much("queue-bytes", setup_.limits.queue_bytes, "bytes of calls that can't be begun yet");
        return false;
    }
    call.thread.call.queue(call.from, call.body);
    return true;
}

void SyscallServer::count_call(const IncomingCall& call) {
    session_.tell_clocks_every(kClocksToldEvery);
    call.thread.process->calls++;
    auto& count = stats_.calls[call.head.nr];
    count.count++;
    count.bytes_out += call.body.size() + sizeof(FrameHeader);
    if (call.from.ours()) {
        count.told++;
        return;
    }
    count.forwarded++;
    stats_.round_trips++;
    stats_.link_times.note_exchange(call.thread.process->pid, monotonic_seconds());
}

CallVerdict SyscallServer::check_place(IncomingCall& call) {
    const auto placement = place_of(call.head.nr, call.head.args);
    switch (placement.place) {
        case Place::forward:
        case Place::tell:
        case Place::cached:
        case Place::both:
        case Place::life:
        case Place::memory_of:
            return verdict::Pass{};
        default:
            return verdict::RefuseCall{std::string(placement.why)};
    }
}

// The policy denies the call, or it has to report an earlier call that the node has answered and that has failed here.
CallVerdict SyscallServer::report_known_error(IncomingCall& call) {
    auto& [t, head, from, body, reads_file] = call;
    if (is_denied(t.process->steering, head.nr, head.args)) return verdict::AnswerNow{{.result = -EACCES}};
    if (const int error = late_writes_.error_before(t, head)) return verdict::AnswerNow{{.result = -error}};
    if (const auto result = failures_.result_of(*t.process, head)) return verdict::AnswerNow{{.result = *result}};
    return verdict::Pass{};
}

// A write that reaches RLIMIT_FSIZE returns a short count. A piece of it that began there would raise SIGXFSZ instead.
CallVerdict SyscallServer::end_at_size_limit(IncomingCall& call) {
    const auto& head = call.head;
    const bool writes = head.nr == SYS_write || head.nr == SYS_pwrite64;
    if (!writes || transfer_piece_of(head.args) != TransferPiece::later) return verdict::Pass{};
    const auto limit = limit_of(call.thread.process->pid, RLIMIT_FSIZE).rlim_cur;
    if (limit == RLIM_INFINITY) return verdict::Pass{};
    const auto file = borrow_descriptor(call.thread, static_cast<int>(head.args[0]));
    struct stat facts{};
    if (!file || !cached_stat(file->get(), facts) || !S_ISREG(facts.st_mode)) return verdict::Pass{};
    const auto offset = head.nr == SYS_write ? lseek(file->get(), 0, SEEK_CUR) : static_cast<off_t>(head.args[3]);
    if (std::cmp_less(offset, limit)) return verdict::Pass{};
    return verdict::AnswerNow{{.result = 0}};
}

// Another process may have set the limit, of which the kernel gives no notice.
bool SyscallServer::meets_address_limit(const IncomingCall& call) const {
    const auto& p = *call.thread.process;
    if (limits_own_addresses(call.thread, call.head)) return true;
    return !call.from.ours() && !p.homecoming && !p.coming_ahead && hooks_.keeps_pages_under_limit(p.pid);
}

// What the deputy has left of the program's memory would count against a limit, and a migration may be using it. Only
// the main thread unmaps it. Others do not wait for that, because it may be in a call without end.
CallVerdict SyscallServer::free_kept_memory(IncomingCall& call) {
    auto& p = *call.thread.process;
    if (!meets_address_limit(call)) return verdict::Pass{};
    if (p.homecoming || p.coming_ahead) return verdict::Postpone{};
    if (call.thread.tid.value != p.pid.value) return verdict::Pass{};
    hooks_.before_address_limit(p);
    if (p.emptying.empty()) return verdict::Pass{};
    p.state.ask(Next::watch_errands);
    return verdict::Postpone{};
}

CallVerdict SyscallServer::guard_checkpoint(IncomingCall& call) {
    using enum CallGuard::Verdict::Kind;
    const auto decision = guard_.admit(call.thread, call.head, call.body);
    if (decision.kind == not_yet) return verdict::Postpone{};
    if (decision.kind == done)
        return verdict::AnswerNow{{.result = decision.result, .may_tell = may_go_on_telling(*call.thread.process)}};
    return verdict::Pass{};
}

// These are not made as the guest has asked for them, because they concern its memory or its tasks.
CallVerdict SyscallServer::run_special_call(IncomingCall& call) {
    auto& [t, head, from, body, reads_file] = call;
    if (locks_memory(head.nr, head.args)) {
        mappings_.say_what_it_may_lock(t, head, from);
        return verdict::Taken{};
    }
    switch (head.nr) {
        case SYS_clone:
            if (auto can = head.args[0] & CLONE_THREAD ? Status() : may_have_descriptor(t.process->pid); !can)
                return verdict::SendHome{can.error().what};
            if (t.process->threads.size() >= SlotMemory::kMaxSlots)
                return verdict::SendHome{"a deputy has no room for more threads"};
            start_clone(t, head, from);
            return verdict::Taken{};
        case SYS_exit:
            start_thread_exit(t, head, from);
            return verdict::Taken{};
        case SYS_mmap:
            mappings_.start_mmap(t, head, from);
            return verdict::Taken{};
        case SYS_futex:
            mappings_.start_remote_access(t, head, from);
            return verdict::Taken{};
        case SYS_msync:
            mappings_.sync_shared(t, head, from);
            return verdict::Taken{};
        case SYS_process_vm_readv:
        case SYS_process_vm_writev:
        case SYS_get_robust_list:
            mappings_.start_memory_check(t, head, from);
            return verdict::Taken{};
        case SYS_getsid:
            if (static_cast<pid_t>(head.args[0]) == kAsksForSupervisor) return verdict::AnswerNow{{.result = getpid()}};
            return verdict::Pass{};
        case SYS_unshare:
        case SYS_close_range:
            if (sets_thread_apart(t, head)) return verdict::SendHome{std::string(kThreadHasOwnTables)};
            return verdict::Pass{};
        case SYS_setns:
            if (enters_namespace_of_node(t, head)) return verdict::SendHome{std::string(kOwnNumbers)};
            return verdict::Pass{};
        case SYS_fork:
        case SYS_vfork:
        case SYS_clone3:
        case SYS_exit_group:
        case SYS_process_madvise:
        case SYS_mbind:
        case SYS_set_mempolicy_home_node:
        case SYS_move_pages:
        case SYS_migrate_pages:
            return verdict::RefuseCall{"the node must not send it"};
        default:
            return verdict::Pass{};
    }
}

// A file in /proc may describe a guest, and then its text is made with the node's help.
CallVerdict SyscallServer::serve_proc_file(IncomingCall& call) {
    auto& [t, head, from, body, reads_file] = call;
    if (!row_of(head.nr).transfers || head.nr == SYS_pwritev2) return verdict::Pass{};
    const auto file = get_descriptor(t.process->pidfd.get(), t.process->pid, static_cast<int>(head.args[0]));
    struct stat facts{};
    if (!file || !cached_stat(file.get(), facts) || !S_ISREG(facts.st_mode)) return verdict::Pass{};
    if (!is_in_proc(file.get(), facts))
        reads_file = head.nr == SYS_read || head.nr == SYS_pread64;
    else if (procfs_.run_on_proc(t, head, from, body, file.get()))
        return verdict::Taken{};
    return verdict::Pass{};
}

// posix_spawn sets the ids that the process has already, so `collect` checks whether anything has changed.
void SyscallServer::note_changes_of_identity(const IncomingCall& call) {
    auto& p = *call.thread.process;
    if (changes_view_of_names(call.head.nr)) p.names_from.reset();
    if (!changes_identity(call.head)) return;
    metadata_.before_identity_change(p);
    const bool can_be_checked = p.threads.size() == 1 && call.head.nr != SYS_landlock_restrict_self;
    p.identity_unsure = !p.identity_changed && can_be_checked;
    p.identity_changed = true;
}

}  // namespace omx
