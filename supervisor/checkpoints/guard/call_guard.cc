#include "supervisor/checkpoints/guard/call_guard.h"

#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>

#include "loader/os/local_files.h"
#include "protocol/base/clocks.h"
#include "protocol/base/kernel_abi.h"
#include "protocol/base/masks.h"
#include "protocol/base/present.h"
#include "protocol/syscalls/heap_arena.h"
#include "protocol/syscalls/transfer_piece.h"
#include "supervisor/process/open_files/container_procfs.h"
#include "supervisor/process/records/process_table.h"

namespace omx {
namespace {

// The undo log does not know which file the node has opened from its cache.
constexpr FileId kAnyFile{};

using Verdict = CallGuard::Verdict;

bool is_in_image(const Epoch& epoch, HomeTid tid) {
    return std::ranges::count(epoch.checkpoint.image.threads, tid, &ThreadState::tid) > 0;
}

bool may_close(CallClass kind) { return kind == CallClass::closes || kind == CallClass::duplicates; }

// gawk does that to its stderr.
bool sets_append_mode(const CallHead& call) {
    return call.nr == SYS_fcntl && call.args[1] == F_SETFL && (call.args[2] & O_APPEND);
}

// Such a thread ends at a rollback, and its name with it.
bool names_newer_thread(const Epoch& epoch, const CallHead& call) {
    return call.nr == SYS_prctl && call.args[0] == PR_SET_NAME && !is_in_image(epoch, call.tid);
}

std::span<const int> pair_made_by(DeputyThread& t, const HomeCall& call) {
    constexpr size_t kEnds = 2;
    if (call.nr != SYS_pipe && call.nr != SYS_pipe2 && call.nr != SYS_socketpair) return {};
    const auto* ends = in_slot(t, call.deputy[call.nr == SYS_socketpair ? 3 : 0], kEnds * sizeof(int));
    return ends ? std::span(reinterpret_cast<const int*>(ends), kEnds) : std::span<const int>();
}

// A string in the slot ends with a NUL, or else the call has failed. The undo log has seen to chdir beforehand.
bool note_lookups_of(DeputyThread& t, const HomeCall& call, int64_t result, UndoLog& undo,
                     const UndoLog::Context& context) {
    if (result == -EFAULT || result == -ENAMETOOLONG || call.nr == SYS_chdir) return true;
    const auto memory = [&t](uint64_t address, size_t bytes) { return in_slot(t, address, bytes); };
    const auto paths = paths_of(call, memory);
    return paths.empty() ||
           undo.note_lookups(context, {t.tid, call.nr, call.guest}, paths, answer_of(call, result, memory));
}

std::string exposure_by(uint32_t nr) {
    auto call = nr == SYS_futex ? "an access to shared memory" : fmt::format("{}()", call_name(nr));
    return fmt::format("it has made {} since its checkpoint", call);
}

// A thread of the process whose memory the call reads or writes.
std::optional<HomeTid> accessed_by(const PidView& of_caller, const ActiveCall& active) {
    if (active.proc)
        return active.proc->path.file == ProcFile::mem ? std::optional(active.proc->path.task) : std::nullopt;
    if (active.call.nr != SYS_process_vm_readv && active.call.nr != SYS_process_vm_writev) return std::nullopt;
    return of_caller.find(static_cast<pid_t>(active.call.guest[0]));
}

// Julia's compiler stores its code this way. That changes nothing at home, not even an offset.
bool writes_own_memory(const DeputyProcess& p, const CallHead& call) {
    if (call.nr != SYS_pwrite64) return false;
    auto file = get_descriptor(p.pidfd.get(), p.pid, static_cast<int>(call.args[0]));
    auto subject = file ? subject_of(file.get(), call.tid, p.ids) : std::nullopt;
    return subject && subject->file == ProcFile::mem && p.threads.contains(subject->task);
}

}  // namespace

bool CallGuard::may_overtake_output(Process& p, Protection& guest, const CallHead& head, CallClass kind) {
    auto& epoch = present(guest.epoch);
    if (epoch.output.is_empty() || kind == CallClass::unrelated || kind == CallClass::makes_thread) return true;
    bool only_reads = kind == CallClass::reads || kind == CallClass::seeks || head.nr == SYS_lseek ||
                      (kind == CallClass::reads_at && head.nr != SYS_mmap);
    if (!only_reads) return false;
    auto file = epoch.undo.file_behind(protections_.context_of(p, guest), static_cast<int>(head.args[0]));
    return file && *file != kAnyFile && !epoch.output.has(*file);
}

bool CallGuard::admit_action(const Process& p, Protection& guest, int signal) const {
    if (signal == SIGKILL || signal == SIGSTOP) return true;  // The call fails.
    auto& epoch = present(guest.epoch);
    bool can_restore = guest.mode != RecoverMode::always;
    epoch.for_each_point([&](RollbackPoint& point) { can_restore &= point.checkpoint.actions.can_restore(signal); });
    if (!can_restore) return false;
    epoch.for_each_point([&](RollbackPoint& point) { point.checkpoint.note_action_change(p.pid, signal); });
    // Until the next checkpoint, a rollback could let a signal meet the former handler.
    if (epoch.checkpoint.has_pages) hasten_checkpoint(guest);
    return true;
}

void CallGuard::hasten_checkpoint(Protection& guest) const {
    guest.schedule.on_repeat(monotonic_seconds(), true);
    hooks_.on_schedule_change();
}

bool CallGuard::admit_to_log(Process& p, Protection& guest, const CallHead& head, CallClass kind, View body) {
    auto& undo = present(guest.epoch).undo;
    const bool needs_paths = kind != CallClass::opens || guest.mode == RecoverMode::always ||
                             (open_flags_of(head.nr, head.args).value_or(0) & (O_CREAT | O_TRUNC));
    const auto paths = needs_paths ? paths_of(head, body) : std::vector<CallPath>();
    if (!undo.admit(protections_.context_of(p, guest), head, kind, paths)) return false;
    if (guest.mode == RecoverMode::repeat && undo.is_rewriting()) guest.schedule.on_file_effect(monotonic_seconds());
    return !may_close(kind) || !undo.may_delay_close() || protections_.limit_delay_of_closes();
}

// Only now is it known whether a close stays delayed. A needless checkpoint would make the guest's own files older.
bool CallGuard::complete(Process& p, Protection& guest, const CallHead& head, int64_t result,
                         std::span<const int> pair) {
    auto& undo = present(guest.epoch).undo;
    if (!undo.complete(protections_.context_of(p, guest), head.tid, result, pair)) return false;
    if (!may_close(class_of(head.nr, head.args)) || !undo.delays_close(p.pid)) return true;
    // `sort -o` replaces its stdout at its start. Most forks close a pipe too, but they are not meant.
    if (!present(guest.epoch).checkpoint.has_pages) protections_.grant_advance(p.pid);
    hasten_checkpoint(guest);
    return true;
}

bool CallGuard::is_harmless(Process& p, Protection& guest, const CallHead& head, CallClass kind, View body) {
    auto& epoch = present(guest.epoch);
    if (!may_overtake_output(p, guest, head, kind) || epoch.undo.would_notice_delayed_close(p.pid, head.nr, kind))
        return false;
    if (kind == CallClass::unrelated || kind == CallClass::repeatable || kind == CallClass::makes_thread) return true;
    if (kind == CallClass::waits || names_newer_thread(epoch, head)) return guest.mode != RecoverMode::always;
    if (head.nr == SYS_rt_sigaction) return admit_action(p, guest, static_cast<int>(head.args[0]));
    if (kind == CallClass::barrier || p.shares_descriptors) return false;
    if (epoch.checkpoint.calls.has_far_reaching_call()) return writes_own_memory(p, head);
    return admit_to_log(p, guest, head, kind, body) || writes_own_memory(p, head);
}

bool CallGuard::may_repeat(Process& p, Protection& guest, const CallHead& head, View body) {
    auto due = guest.schedule.due_at();
    if (p.shares_descriptors || !repeats_.admit(guest, protections_.context_of(p, guest), head, paths_of(head, body)))
        return false;
    if (guest.schedule.due_at() < due) hooks_.on_schedule_change();
    return true;
}

// Whether a call of another thread is under way that may change what the descriptor is, or bring the node a content
// that lacks the write.
bool CallGuard::may_be_crossed(Process& p, Protection& guest, const CallHead& write) {
    auto file_of = [&](uint64_t number) {
        return present(guest.epoch).undo.file_behind(protections_.context_of(p, guest), static_cast<int>(number));
    };
    return std::ranges::any_of(p.threads, [&](const auto& each) {
        if (each.first == write.tid || !each.second->call.has_guest_call()) return false;
        const auto& call = each.second->call.active()->call;
        switch (class_of(call.nr, call.guest)) {
            case CallClass::opens:
            case CallClass::closes:
            case CallClass::duplicates:
                return true;
            case CallClass::reads_at:
            case CallClass::reads:
            case CallClass::seeks:
            case CallClass::writes: {
                auto file = file_of(call.guest[call.nr == SYS_mmap ? 4 : 0]);
                return file && (*file == kAnyFile || file == file_of(write.args[0]));
            }
            default:
                return call.nr == SYS_lseek;
        }
    });
}

std::optional<int64_t> CallGuard::hold(Process& p, Protection& guest, const CallHead& head, View body) {
    if (may_be_crossed(p, guest, head)) return std::nullopt;
    HeapArena arena;
    auto call = decode_call(body, arena);
    if (!call || arena.has_partial_buffer() || present(guest.epoch).checkpoint.calls.has_far_reaching_call())
        return std::nullopt;
    auto result = present(guest.epoch).output.hold(p.pid, *call, std::bind_front(hooks_.borrow_for_late_writes, p.pid));
    if (!result) return std::nullopt;
    guest.schedule.on_held_output(monotonic_seconds());
    hooks_.on_schedule_change();
    return result;
}

// The call's effect stays at a rollback, so it must not build on anything that is taken back then.
bool CallGuard::may_carry(Process& p, Protection& guest, const CallHead& head) {
    auto& undo = present(guest.epoch).undo;
    if (!present(guest.epoch).output.is_empty() || !can_be_carried(head.nr, head.args)) return false;
    if (undo.is_empty()) return true;
    return stays_with_its_descriptor(head.nr) &&
           !undo.concerns(protections_.context_of(p, guest), static_cast<int>(head.args[0]));
}

// The newest checkpoint stands in this call. If the previous one cannot carry it too, the guest is exposed until the
// last page of the newest has come.
bool CallGuard::carries(Process& p, Protection& guest, const CallHead& head, View body, bool is_in_previous) {
    auto& epoch = present(guest.epoch);
    if (epoch.previous() && !(is_in_previous && may_carry(p, guest, head))) {
        if (may_repeat(p, guest, head, body)) return true;
        guest.exposed_by = exposure_by(head.nr);
        guest.exposing_call = call_name(head.nr);
        epoch.drop_previous();
    }
    if (!may_carry(p, guest, head)) return false;
    epoch.for_each_point([&](RollbackPoint& point) { point.checkpoint.calls.start(head.tid); });
    guest.misses = 0;
    return true;
}

void CallGuard::expose_by(Process& p, const CallHead& head) {
    auto* guest = protections_.find(p.pid);
    expose_by(p, head.nr,
              guest && guest->epoch && RepeatRules::is_file_effect(*guest, protections_.context_of(p, *guest), head));
}

void CallGuard::expose_by(Process& p, uint32_t nr, bool is_by_files) {
    protections_.expose(p, exposure_by(nr), call_name(nr), is_by_files);
}

// A rollback would forget what has been written to that memory, and take back what has been read from it.
void CallGuard::expose_owner_of_memory(const Thread& caller, const ActiveCall& active) {
    auto task = accessed_by(caller.process->ids, active);
    const auto* owner = task ? table_.thread(*task) : nullptr;
    auto* guest = owner ? protections_.find(owner->process->pid) : nullptr;
    if (!guest || owner->process->state.is_recovering()) return;
    if (owner->process == caller.process) {
        // A carried write is not made again, and the checkpoint's pages lack it.
        bool is_carried = guest->epoch && guest->epoch->checkpoint.calls.is_running(caller.tid);
        if (active.proc && active.proc->write && (is_carried || !active.proc->offset))
            expose_by(*owner->process, active.call.nr);
        return;
    }
    guest->was_accessed = true;
    protections_.expose(*owner->process, std::string(kMemoryWasAccessed));
}

Verdict CallGuard::admit(Thread& t, const CallHead& head, View body) {
    auto& p = *t.process;
    auto* guest = protections_.find(p.pid);
    if (!guest || head.nr == SYS_exit) return {};
    auto kind = class_of(head.nr, head.args);
    guest->sharers.note_call(head);
    if (!guest->epoch) {
        const bool changes_name = open_flags_of(head.nr, head.args).value_or(0) & (O_TRUNC | O_EXCL);
        const bool may_be_repeated = guest->mode == RecoverMode::repeat && may_be_made_twice(head.nr, head.args);
        if (kind == CallClass::barrier || kind >= CallClass::syncs || changes_name || may_be_repeated)
            guest->schedule.on_effect(monotonic_seconds());
        return {};
    }
    auto& checkpoint = guest->epoch->checkpoint;
    bool is_repeated = checkpoint.calls.is_repeated(head);
    auto* previous = guest->epoch->previous();
    bool is_in_previous = previous && previous->checkpoint.calls.is_repeated(head);
    bool is_behind_others = !guest->deferred.empty();
    auto piece = transfer_piece_of(head.args);
    bool is_whole = piece == TransferPiece::none;
    if (!is_behind_others) {
        if (is_harmless(p, *guest, head, kind, body)) return {};
        // It must not come home for such a call, because the other guest's memory would stay on the node.
        if (is_only_checked_at_home(head.nr) && guest->epoch->output.is_empty()) return {};
        if (is_repeated && is_whole && carries(p, *guest, head, body, is_in_previous)) return {};
        if (kind == CallClass::writes && is_whole && guest->mode == RecoverMode::always)
            if (auto result = hold(p, *guest, head, body)) return {Verdict::Kind::done, *result};
    }
    bool only_waits = is_behind_others || !guest->epoch->output.is_empty();
    if (only_waits) guest->misses = 0;
    auto pid = p.pid;
    if (guest->epoch->undo.publishes_name(head) || sets_append_mode(head)) protections_.grant_advance(pid);
    bool tries_checkpoint =
        RepeatRules::prefers_checkpoint(*guest, protections_.context_of(p, *guest), head, paths_of(head, body));
    if (!tries_checkpoint && may_repeat(p, *guest, head, body)) return {};
    bool is_carriable = only_waits || (is_whole && can_be_carried(head.nr, head.args));
    if (piece != TransferPiece::later && hooks_.checkpoint_first(p, head.nr, is_carriable))
        return {Verdict::Kind::not_yet};
    guest = protections_.find(pid);
    if (tries_checkpoint && guest && guest->epoch && may_repeat(p, *guest, head, body)) return {};
    if (auto* still = table_.process(pid)) expose_by(*still, head);
    return {is_behind_others ? Verdict::Kind::not_yet : Verdict::Kind::run};
}

void CallGuard::on_done(Thread& t, const HomeCall& call, const ReplyHead& head) {
    auto& p = *t.process;
    auto* guest = protections_.find(p.pid);
    if (!guest) return;
    if (open_flags_of(call.nr, call.guest) && head.result >= 0) guest->sharers.note_open(static_cast<int>(head.result));
    if (!guest->epoch) {
        // On a busy home, a store to remote memory can take longer than the pause that ends a burst.
        if (call.nr == SYS_futex && class_of(call.nr, call.guest) == CallClass::barrier)
            guest->schedule.on_effect(monotonic_seconds());
        return;
    }
    if (head.result == 0 && call.nr == SYS_futex && class_of(call.nr, call.guest) == CallClass::waits)
        return expose_by(p, call.nr);
    auto& undo = guest->epoch->undo;
    if (!guest->epoch->checkpoint.calls.is_running(t.tid)) {
        const auto context = protections_.context_of(p, *guest);
        // A second run would get the SIGPIPE of its own pipe twice, because signals are delivered again.
        if (!complete(p, *guest, {t.tid, call.nr, call.guest}, head.result, pair_made_by(t, call)) ||
            head.result == -EPIPE)
            return expose_by(p, call.nr);
        if (!note_lookups_of(t, call, head.result, undo, context)) protections_.expose(p, std::string(kTooManyInputs));
        return;
    }
    // The node has yet to make such a call, so home's result cannot stand for it after a rollback.
    auto kept = is_only_checked_at_home(call.nr) ? ReplyHead{-EINTR, abi::kErestartNoIntr} : head;
    KeptReply reply{.nr = call.nr, .args = call.guest, .restart = kept.restart};
    Writer writer(reply.body);
    encode_reply(call, kept, writer);
    if (!stays_with_its_descriptor(call.nr)) undo.forget_descriptors();
    guest->epoch->for_each_point([&](RollbackPoint& point) {
        point.checkpoint.calls.finish(t.tid, reply);
        // A handler that the image does not know would count as used up.
        if (call.nr == SYS_rt_sigaction && head.result == 0)
            point.checkpoint.image.handled |= bit(static_cast<int>(call.guest[0]));
    });
}

void CallGuard::on_reply(Thread& t, const ActiveCall& active, const ReplyHead& head, bool reports_late_error) {
    const auto& call = active.call;
    if (!head.restart && head.result >= 0) expose_owner_of_memory(t, active);
    auto* guest = protections_.find(t.process->pid);
    if (!guest) return;
    guest->secrecy.on_call(call.nr, call.guest);
    guest->schedule.on_reply(monotonic_seconds());
    if (!guest->epoch) return;
    // A second run would write to the other guest's memory again.
    if (call.nr == SYS_process_vm_writev && !head.restart && head.result >= 0) return expose_by(*t.process, call.nr);
    // That error is reported only once, so a second run would not get it.
    if (reports_late_error) return expose_by(*t.process, call.nr);
    if (guest->epoch->checkpoint.calls.is_running(t.tid)) on_done(t, call, head);
}

bool CallGuard::defers_one_way_call(Thread& t, const CallHead& head, View body) {
    auto& p = *t.process;
    auto* guest = protections_.find(p.pid);
    if (!guest) return false;
    guest->sharers.note_call(head);
    if (head.nr == SYS_openat) guest->sharers.note_open(static_cast<int>(head.args[5]));
    if (!guest->epoch || t.process->state.is_recovering() || head.nr == SYS_readlink) return false;
    auto& epoch = *guest->epoch;
    epoch.for_each_point([&](RollbackPoint& point) { point.checkpoint.calls.on_one_way_call(t.tid); });
    if (guest->deferred.empty()) {
        if (head.nr == SYS_exit && !is_in_image(epoch, t.tid)) return false;
        auto context = protections_.context_of(p, *guest);
        if (head.nr == SYS_openat && !epoch.checkpoint.calls.has_far_reaching_call() &&
            epoch.undo.admit_delegated_open(context, static_cast<int>(head.args[5])))
            return false;
        auto kind = class_of(head.nr, head.args);
        // Only a file that has just been opened is moved this way, and the offset may change later than now.
        CallHead judged{HomeTid(), head.nr, head.args};
        if (head.nr != SYS_openat &&
            is_harmless(p, *guest, judged, head.nr == SYS_lseek ? CallClass::sets_file_flags : kind, body))
            return complete(p, *guest, judged, static_cast<int>(head.args[head.nr == SYS_dup2 ? 1 : 5])), false;
    }
    constexpr size_t kMostDeferred = 1 << 16;
    if (guest->mode != RecoverMode::always || guest->deferred.size() == kMostDeferred) return expose_by(p, head), false;
    guest->deferred.emplace_back(body.begin(), body.end());
    guest->schedule.on_deferred_call(monotonic_seconds());
    hooks_.on_schedule_change();
    return true;
}

void CallGuard::around_delegated(HomePid pid, const CallHead& head, const std::function<int64_t()>& make) {
    auto* guest = protections_.find(pid);
    auto* p = guest && guest->epoch ? table_.process(pid) : nullptr;
    if (p && !is_harmless(*p, *guest, head, class_of(head.nr, head.args), {}) && !may_repeat(*p, *guest, head, {}))
        expose_by(*std::exchange(p, nullptr), head);
    auto result = make();
    if (p && result < 0) return expose_by(*p, head.nr);
    if (p) complete(*p, *guest, head, result);
}

bool CallGuard::allows_delegated_writes(HomePid pid, int number) {
    auto* guest = protections_.find(pid);
    if (!guest || !guest->epoch) return true;
    auto* p = table_.process(pid);
    CallHead trial{HomeTid(), SYS_write, {static_cast<uint64_t>(number)}};
    if (!p || number < 0 || guest->mode == RecoverMode::always || guest->epoch->undo.is_own_stream(number))
        return false;
    bool repeats_already = !guest->epoch->undo.repeats().is_empty();
    if (!is_harmless(*p, *guest, trial, CallClass::writes, {}) &&
        !(repeats_already && may_repeat(*p, *guest, trial, {})))
        return false;
    return guest->epoch->undo.complete(protections_.context_of(*p, *guest), trial.tid, -1);
}

void CallGuard::on_handed_back(HomePid pid, const siginfo_t& info) {
    if (auto* guest = protections_.find(pid); guest && guest->epoch)
        guest->epoch->for_each_point([&](RollbackPoint& point) { point.signals.remove(info); });
}

std::optional<RecoverMode> CallGuard::mode_of(HomePid pid) const {
    const auto* guest = protections_.find(pid);
    return guest && (guest->epoch || guest->mode == RecoverMode::always) ? std::optional(guest->mode) : std::nullopt;
}

bool CallGuard::has_deferred_calls() const {
    return std::ranges::any_of(table_.processes(), [this](const auto& each) {
        const auto* guest = protections_.find(each.first);
        return guest && !guest->deferred.empty();
    });
}

}  // namespace omx
