// A guest's call at home: checked against table and policy, laid out in the deputy's slot, posted, collected, answered.
#include "supervisor/forwarding/syscalls/syscall_server.h"

#include <fcntl.h>
#include <linux/futex.h>
#include <sys/syscall.h>

#include <algorithm>
#include <atomic>
#include <csignal>
#include <ctime>

#include "loader/os/task_status.h"
#include "protocol/base/kernel_abi.h"
#include "protocol/base/clocks.h"
#include "protocol/syscalls/judges.h"
#include "protocol/syscalls/trace.h"
#include "supervisor/base/counters/stats.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/checkpoints/guard/call_guard.h"
#include "supervisor/files/cache/metadata_server.h"
#include "supervisor/files/delegation/delegation_server.h"
#include "supervisor/files/delegation/late_writes.h"
#include "supervisor/files/mappings/deputy_mappings.h"
#include "supervisor/forwarding/signals/signal_router.h"
#include "supervisor/forwarding/syscalls/left_calls.h"
#include "supervisor/forwarding/syscalls/one_way_failures.h"
#include "supervisor/links/node/job_report.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/links/node/scheduling_sync.h"
#include "supervisor/process/blocked_calls/guarded_rest.h"
#include "supervisor/process/open_files/direct.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/deputy_injector.h"

namespace omx {

using namespace std::chrono;

namespace {
// Calls that make a signal or a ptrace stop of the very thread: the supervisor must be in its loop to see it.
bool stops_its_caller(uint32_t nr) {
    return changed_by(nr) == Changes::signals || nr == SYS_execve || nr == SYS_execveat;
}

// Its deputy reports by a stop then, so that the migration gets the result before anything else can use the thread.
bool is_migrating(const DeputyThread& t) { return t.process->homecoming || t.process->departure; }

bool has_slow_work(const DeputyThread& t) {
    auto& p = *t.process;
    return !p.emptying.empty() || p.still_watched || p.coming_ahead || t.call.aside();
}

// No descriptor table has fewer places than the first word of a set has bits.
bool has_long_sets(const CallHead& head) {
    return (head.nr == SYS_select || head.nr == SYS_pselect6) && static_cast<int>(head.args[0]) > NFDBITS;
}

// A client that waits for each answer, a server for each request: to watch them at it would keep all others waiting.
bool waited_last_time(const DeputyThread& t, const CallHead& head) {
    return may_block(head.nr, head.args) && t.waited.nr == head.nr && t.waited.first == head.args[0];
}
}  // namespace

bool is_behind_slow_calls(const DeputyThread& t, uint32_t nr) {
    auto slow = nr == SYS_exit ? nullptr : thread_at_slow_calls(*t.process);
    return slow && slow != &t;
}

CallVerdict SyscallServer::run_in_deputy(IncomingCall& incoming) {
    auto& [t, head, from, body, reads_file] = incoming;
    note_changes_of_identity(incoming);
    ActiveCall active{.from = from, .since = steady_clock::now()};
    active.reads_file = reads_file;
    active.arena = std::make_unique<SlotArena>(t.process->slots, t.slot);
    auto call = decode_call(body, *active.arena);
    if (!call) {
        session_.link_lost(call.error());
        return verdict::Taken{};
    }
    active.call = std::move(*call);
    if (has_long_sets(head)) note_descriptor_table(active.call, TaskStatus(t.tid).number("FDSize").value_or(0));
    if (auto why = mappings_.why_only_at_home(t, active.call); !why.empty()) return verdict::SendHome{std::string(why)};
    if (setup_.trace_file) active.text = format_call(head, body);
    if (head.nr == SYS_execve || head.nr == SYS_execveat) {
        t.process->state.begin_exec();
        t.process->keeps_its_node = head.args[5] == kKeepsItsNode;
    }
    delegations_.prepare_for_exports(t, active);
    std::vector<SlotOp>& ops = active.arena->before;
    if (meets_address_limit(incoming))
        std::ranges::move(hooks_.before_address_limit(*t.process), std::back_inserter(ops));
    if (t.told.waiting.size() + ops.size() + 1 + active.arena->after.size() > OMX_MAX_OPS)
        return verdict::SendHome{"too many of its buffers end at inaccessible memory"};
    auto done = take_told(t);
    ops.insert(ops.begin(), done.begin(), done.end());
    active.guest_op = static_cast<unsigned>(ops.size());
    ops.push_back(op(head.nr, active.call.deputy, OMX_OP_GUEST_CALL));
    if (is_marked_as_rest(head.args[0]) && row_of(head.nr).socket_events)
        ops.back().flags |= flag_to_poll_first(events_before_rest(t.process->pid, head.nr, head.args[0]));
    ops.insert(ops.end(), active.arena->after.begin(), active.arena->after.end());
    bool stops = stops_its_caller(head.nr) || is_migrating(t);
    bool waits = waited_last_time(t, head);
    auto began = t.interrupted_wait.take(head.nr, head.args);
    if (began) active.since = *began;
    t.call.begin(std::move(active));
    if (began) signals_.shorten_restarted_call(t);
    injector_.post(t, ops, stops || waits);
    if (stops) {
        stats_.run_async++;
        return verdict::Taken{};
    }
    // Of hundreds of threads that all begin to wait at once (they have just arrived) the last would be served late.
    // A new mask may let a signal through, for which the deputy stops.
    bool may_last = may_block(head.nr, head.args) || head.nr == SYS_rt_sigprocmask;
    int64_t patience_us = !may_last ? 300 : link_.has_buffered_frame() ? 0 : 60;
    if (!waits && injector_.wait_inline(t, patience_us)) {
        stats_.run_inline++;
        collect(t);
        return verdict::Taken{};
    }
    stats_.run_async++;
    t.waited = {head.nr, head.args[0]};
    return verdict::Taken{};
}

// ---- slots ----

void SyscallServer::collect(Thread& t) {
    if (t.call.has_guest_call() && reads_usage(t.call.active()->call.nr)) hooks_.hear_group();      // what its children have used
    t.call.finish();
    if (std::exchange(t.stops_when_ready, false)) interrupt(t);
    if (!t.call.active()) return;
    t.process->slots->note_growth(t.slot);
    if (auto sound = t.told.posted.empty() ? Status() : failures_.check(t); !sound) session_.link_lost(sound.error());
    if (signals_.was_woken_in_vain(t)) return;
    if (t.call.has_guest_call()) guard_.on_done(t, t.call.active()->call, head_of(t, *t.call.active()));
    if (t.call.has_guest_call()) mappings_.follow_open(t);
    if (is_migrating(t)) return t.process->state.ask(Next::collect, t.tid);
    auto& active = *t.call.active();
    if (active.made_again) return keep_result(t), run_waiting(t);
    if (active.from.ours()) {
        t.call.end_errand();
        if (auto& p = *t.process; p.undo && p.undo->reaping && p.undo->caller == t.tid) return p.state.ask(Next::finish_undo);
        return run_waiting(t);
    }
    note_trap(t);
    constexpr auto kNoTime = microseconds(120);               // twice as long as it is watched: the news takes some, too
    if (active.call.nr == t.waited.nr && steady_clock::now() - active.since < kNoTime) t.waited = {};
    auto head = head_of(t, active);
    if (head.result >= 0) add_earlier_stays(t, active.call, head.result);
    switch (active.call.nr) {
        case SYS_clone:
            return t.process->state.ask(Next::finish_clone, t.tid);
        case SYS_mmap:
            return mappings_.finish_mmap(t, head);
        case SYS_futex:
            return mappings_.finish_remote_access(t, head);
        case SYS_process_vm_readv:
        case SYS_process_vm_writev:
        case SYS_get_robust_list:
            return mappings_.finish_memory_check(t, head);
        case SYS_execve:
        case SYS_execveat:
            t.process->state.cancel_exec();
            break;
        default:
            break;
    }
    if (auto& p = *t.process; std::exchange(p.identity_unsure, false)) p.identity_changed = !has_our_rights(p.pid);
    auto changes = changed_by(active.call.nr);
    if (changes == Changes::scheduling) scheduling_.follow_scheduling(t, active.call);
    if (changes == Changes::signals && head.result == 0) {
        t.call.hold_reply(head);
        return signals_.hold_reply_of(t.tid);
    }
    auto go_on = [this, tid = t.tid, id = active.from.id] {
        auto held = table_.thread(tid);
        if (!held || !held->call.holds_reply() || held->call.active()->from.id != id) return;
        auto its = *held->call.release_reply();
        // A migration takes the result from the slot.
        if (!held->call.is_idle() || held->process->state.is_exiting() || held->process->homecoming) return;
        reply_with_names(*held, its);
        run_waiting(*held);
    };
    bool asks_for_name = t.process->identity_changed && !head.restart && NameQuestion::of(active.call.nr, active.call.guest);
    if (asks_for_name && metadata_.delays_reply(t, go_on)) return t.call.hold_reply(head);
    reply_with_names(t, head);
}

void SyscallServer::reply_with_names(Thread& t, ReplyHead head) {
    std::optional<Link::Together> together;
    if (auto& call = t.call.active()->call; NameQuestion::of(call.nr, call.guest)) together.emplace(link_);
    auto ahead = head.restart ? Bytes() : metadata_.before_reply(t, head.result, guard_.mode_of(t.process->pid).has_value());
    reply(t, head, View(ahead));
}

ReplyHead head_of(DeputyThread& t, const ActiveCall& active) {
    auto& slot = t.process->slots->slot(t.slot);
    ReplyHead head{std::atomic_ref(slot.ops[active.guest_op].result).load(), active.restart};
    if (head.result == -EINTR && slot.cancel && !head.restart) head.restart = restart_of_not_begun(t, active.call);
    if (active.written) head.result = std::max<int64_t>(head.result, 0) + static_cast<int64_t>(active.written);
    if (head.result != -EINTR) head.restart = 0;  // it was over before the signal could interrupt it
    return head;
}

void SyscallServer::reply(Thread& t, ReplyHead head, View attachment, std::string_view where) {
    auto active = t.call.answer();
    auto own_result = head.result;
    late_writes_.correct_result(t.tid, active.call.nr, head);
    guard_.on_reply(t, active, head, head.result != own_result);
    std::optional<Link::Together> together;
    if (delegations_.is_wanted_by(t.tid)) together.emplace(link_);
    delegations_.before_reply(t, active, head);
    head.may_tell = !head.restart && may_go_on_telling(*t.process);
    if (!head.restart) failures_.after_call(*t.process, active.call, head.result);
    if (changed_by(active.call.nr) == Changes::clocks) session_.tell_clocks();      // ahead of the answer
    auto w = begin_reply();
    View tail;
    if (attachment.empty())
        tail = encode_reply_but_tail(active.call, head, w);
    else
        encode_reply(active.call, head, w, attachment);
    send_reply(active.from, tail, active.reads_file ? Link::Priority::urgent_content : Link::Priority::urgent);
    auto& count = stats_.calls[active.call.nr];
    count.bytes_in += scratch_.size() + tail.size() + sizeof(FrameHeader);
    count.home_us += static_cast<uint64_t>(duration_cast<microseconds>(steady_clock::now() - active.since).count());
    if (active.arena && may_block(active.call.nr, active.call.deputy)) stats_.link_times.note_unblocked(t.process->pid, monotonic_seconds());
    else stats_.link_times.note_exchange(t.process->pid, monotonic_seconds());
    if (setup_.trace_file) report_.trace(t.tid, active.text, active.call.nr, head.result, where);
}

// A reply without `may_tell` makes the node forget which descriptor numbers are free.
bool SyscallServer::may_go_on_telling(const DeputyProcess& p) {
    return metadata_.may_tell_ahead(p) && !failures_.has_lost_numbers(p);
}

// In scratch_.
Writer SyscallServer::begin_reply() {
    mappings_.tell_shared();
    scratch_.clear();
    return Writer(scratch_);
}

void SyscallServer::send_reply(const CallOrigin& to, View tail, Link::Priority priority) {
    if (!session_.is_up()) return;
    link_.send(FrameType::reply, to.id, View(scratch_), priority, tail);
}

// An answer that no deputy had to be asked for.
void SyscallServer::answer_without_deputy(const CallHead& head, const CallOrigin& from, const ReplyHead& reply, View attachment) {
    HomeCall call{.tid = head.tid, .nr = head.nr, .guest = head.args};
    auto w = begin_reply();
    encode_reply(call, reply, w, attachment);
    send_reply(from);
    if (setup_.trace_file)
        report_.trace(head.tid, std::string(call_name(head.nr)) + "(…)", head.nr, reply.result, "supervisor");
}

void SyscallServer::run_errand(Thread& t, const std::vector<SlotOp>& ops) {
    injector_.post_ours(t, ops, is_migrating(t));
    if (!is_migrating(t) && injector_.wait_inline(t, 300)) collect(t);
}

void SyscallServer::run_waiting(Thread& t) {
    if (t.call.has_guest_call()) return;  // its call isn't over yet
    if (auto mask = std::exchange(t.new_mask, std::nullopt)) {
        t.trap_blocked = *mask >> (SIGTRAP - 1) & 1;
        return run_errand(t, {op(SYS_rt_sigprocmask, {SIG_SETMASK, own_data(t, &*mask, sizeof *mask), 0, 8})});
    }
    if (!t.told.waiting.empty()) return run_errand(t, take_told(t, failures_.may_lack_numbers(*t.process)));
    if (std::exchange(t.told.are_slow, false) && t.process->threads.size() > 1) {
        std::vector tids{t.tid};
        for (auto& [tid, other] : t.process->threads)
            if (other->call.queued() && tid != t.tid) tids.push_back(tid);
        for (auto tid : tids)
            if (auto each = table_.thread(tid); each && each->call.is_idle()) run_waiting(*each);
        return;
    }
    if (!t.call.queued()) return has_slow_work(t) ? t.process->state.ask(Next::use_idle_deputy, t.tid) : void();
    if (late_writes_.holds_up(t, t.call.queued()->body) || (!t.call.queued()->from.ours() && is_behind_slow_calls(t, 0))) return;
    start_queued_call(t);
}

// The node still waits for it, unless the call has left the thread already: then nobody there knows its number any more.
void SyscallServer::send_kept_reply(Thread& t, const std::vector<PendingSignal>& met) {
    if (!t.call.kept() || t.call.kept()->made_again) return;       // that one is yet to be made again
    auto late = *t.call.take_kept();
    auto finds_child = [&](auto& s) { return waits_for_child(late.nr, late.args, s.info); };
    if (late.restart && std::ranges::any_of(met, finds_child)) {
        late.body.clear();
        Writer w(late.body);
        encode_reply({}, {.result = -EINTR, .restart = abi::kErestartNoIntr}, w);
    }
    mappings_.tell_shared();                                                 // as ahead of every answer: see begin_reply
    link_.send(FrameType::reply, late.id, View(late.body));
}

}  // namespace omx
