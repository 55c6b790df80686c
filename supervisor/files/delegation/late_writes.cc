#include "supervisor/files/delegation/late_writes.h"

#include <sys/syscall.h>
#include <sys/wait.h>

#include "protocol/base/masks.h"
#include "remote/files/delegation/descriptor_use.h"
#include "supervisor/links/node/job_report.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"

namespace omx {

void LateWrites::note_failure(HomePid pid, FileId file, const std::string& path, int error) {
    report_.say(fmt::format("{} is incomplete: a write of process {} failed after it had returned: {}", path, pid.value,
                            std::strerror(error)));
    std::erase_if(failures_,
                  [&](auto& each) { return !table_.process(each.pid) || (each.pid == pid && each.file == file); });
    failures_.push_back({pid, file, path, error});
    hooks_.on_failure(pid);
}

// A program may repeat a write that has failed and then believe that all is well, so fsync or close says it again.
int LateWrites::error_before(const Thread& t, const CallHead& call) {
    if (failures_.empty()) return 0;
    // The new program may run at home or under another supervisor.
    if (call.nr == SYS_execve || call.nr == SYS_execveat) return why_must_stay(t.process->pid).empty() ? 0 : EIO;
    bool writes = DescriptorUse::of(call.nr, call.args).kind == DescriptorUse::Kind::writes || call.nr == SYS_pwritev2;
    if (!writes && call.nr != SYS_fsync && call.nr != SYS_fdatasync && call.nr != SYS_close) return 0;
    auto file = cached_id_of(t.tid, static_cast<int>(call.args[0]));
    auto failure =
        std::ranges::find_if(failures_, [&](auto& each) { return each.pid == t.process->pid && each.file == file; });
    if (failure == failures_.end() || (std::exchange(failure->is_reported, true) && writes)) return 0;
    if (call.nr == SYS_close) return failure->closer = t.tid, 0;
    int error = failure->error;
    if (!writes) failures_.erase(failure);
    return error;
}

void LateWrites::correct_result(HomeTid tid, uint32_t nr, ReplyHead& reply) {
    auto failure = std::ranges::find(failures_, tid, &Failure::closer);
    if (failure == failures_.end()) return;
    failure->closer = {};
    if (reply.restart || nr != SYS_close) return;
    reply.result = -failure->error;
    failures_.erase(failure);
}

std::string LateWrites::why_must_stay(HomePid pid) const {
    auto failure = std::ranges::find(failures_, pid, &Failure::pid);
    if (failure == failures_.end()) return {};
    return fmt::format("a write to {} has failed, which its next fsync or close of that file must report",
                       printable(failure->path));
}

std::function<void()> LateWrites::hold_up_closes(HomePid pid, FileId file) {
    return [this, held = held_files_.emplace(pid, file)] { held_files_.erase(held), go_on(); };
}

bool LateWrites::closes_held_file(const Thread& t, const CallHead& call) const {
    auto pid = t.process->pid;
    if (call.nr == SYS_close_range)
        return std::ranges::any_of(held_files_, [&](auto& each) { return each.first == pid; });
    if (call.nr != SYS_close && call.nr != SYS_dup2 && call.nr != SYS_dup3) return false;
    auto file = cached_id_of(t.tid, static_cast<int>(call.args[call.nr == SYS_close ? 0 : 1]));
    return file && held_files_.contains({pid, *file});
}

// Natively the author would still be in its write. Other threads go on, since one of them may be the reader.
bool LateWrites::holds_up(const Thread& t, View body) const {
    if (output_.held_bytes() == 0 && held_files_.empty()) return false;
    auto call = peek_call(body);
    if (!call || call->nr == SYS_exit) return false;
    if (closes_held_file(t, *call)) return true;
    if (output_.holds([&](auto author) { return author.tid == t.tid; })) return true;
    if (DescriptorUse::of(call->nr, call->args).kind != DescriptorUse::Kind::writes) return false;
    auto file = cached_id_of(t.tid, static_cast<int>(call->args[0]));
    return file && output_.holds(*file);
}

// Natively such a signal would have ended the write. A fault could only have come after it, and SIGKILL is the node's.
static bool was_ended_by_another(int wait_status) {
    const uint64_t others = bit(SIGSEGV) | bit(SIGBUS) | bit(SIGFPE) | bit(SIGILL) | bit(SIGTRAP) | bit(SIGKILL);
    return WIFSIGNALED(wait_status) && WTERMSIG(wait_status) < NSIG && !(others & bit(WTERMSIG(wait_status)));
}

bool LateWrites::defers(const Frame& frame) {
    // A malformed frame is left to the router, which ends the link.
    auto gone = frame.type == FrameType::gone ? from_bytes<GoneFrame>(frame.body) : std::nullopt;
    auto leave = frame.type == FrameType::leave ? from_bytes<LeaveFrame>(frame.body) : std::nullopt;
    if (!gone && !leave && frame.type != FrameType::lost) return false;
    // Its guest goes on, and what it has written is before that checkpoint.
    if (leave && asks_for_checkpoint(leave->reason)) return false;
    auto pid = Reader(frame.body).get<HomePid>();
    auto* p = table_.process(pid);
    deferred_.erase(pid);
    if (!p || !p->state.is_remote() || p->state.is_kill_sent()) return false;
    const bool waits_for_output = leave || (gone && !was_ended_by_another(gone->wait_status));
    if (waits_for_output && output_.holds([&](auto author) { return author.pid == pid; })) {
        deferred_[pid] = {frame.type, {frame.body.begin(), frame.body.end()}};
        check_.ring_in(std::chrono::milliseconds(50));
        return true;
    }
    if (gone) std::erase_if(failures_, [&](auto& each) { return each.pid == pid; });
    return false;
}

void LateWrites::go_on() {
    for (const auto& [tid, t] : table_.threads())
        if (t->call.queued() && !t->process->homecoming) t->process->state.ask(Next::start_queued_call, tid);
    for (const auto& [pid, frame] : std::exchange(deferred_, {}))
        if (const auto* p = table_.process(pid); p && !p->state.is_guest_gone())
            hooks_.on_frame({frame.first, 0, frame.second});
}

void LateWrites::join(MigrationRegistry& registry) {
    const auto quiesce = [this](DeputyProcess& p, const MigrationState& state) -> Status {
        if (state.kind() == MigrationKind::outgoing || p.homecoming->dies.value) return {};
        if (auto why = why_must_stay(p.pid); !why.empty()) return fail(why);
        return {};
    };
    registry.add({.quiesce = quiesce});
}

}  // namespace omx
