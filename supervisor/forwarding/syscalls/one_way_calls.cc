// What a guest has done already, without waiting for home: its deputy follows, ahead of whatever could show the difference (C1).
#include <fcntl.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <atomic>

#include "protocol/base/masks.h"
#include "loader/os/local_files.h"
#include "protocol/metadata/container_paths.h"
#include "protocol/syscalls/heap_arena.h"
#include "supervisor/base/counters/stats.h"
#include "supervisor/files/cache/metadata_server.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/checkpoints/guard/call_guard.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/forwarding/syscalls/one_way_failures.h"
#include "supervisor/forwarding/syscalls/syscall_server.h"

namespace omx {

namespace {
constexpr uint64_t kEndOfHashedDirectory = INT64_MAX;

// Those that went along with a call of its guest's, which may last: nothing tells when they are over.
bool is_at_told_calls(const DeputyThread* t) {
    if (!t || !t->call.is_posted() || t->told.posted.empty()) return false;
    auto& p = *t->process;
    auto& last = p.slots->slot(t->slot).ops[t->told.posted.size() - 1];
    return !p.stopped && !p.state.holds_threads() && !p.undo && std::atomic_ref(last.result).load() == kNotMade;
}

// Only in a container does a node answer calls on served files.
bool may_wait_for_server(const DeputyThread& t, const CallHead& head) {
    if (head.nr == SYS_openat) return head.args[0] & kImagePin;
    bool replaces = head.nr == SYS_dup2 || head.nr == SYS_dup3;
    if (!t.process->identity_changed || (head.nr != SYS_close && head.nr != SYS_lseek && !replaces)) return false;
    auto is_served = [&](uint64_t number) { return !get_descriptor(t.process->pidfd.get(), t.tid, static_cast<int>(number)) && errno == kServed; };
    auto copies_served_file = [&](const ToldCall& call) { return call.opens && is_served(call.op.args[0]); };
    return is_served(head.args[replaces ? 1 : 0]) || std::ranges::any_of(t.told.waiting, copies_served_file) ||
           std::ranges::any_of(t.told.posted, copies_served_file);
}
}  // namespace

DeputyThread* thread_at_slow_calls(const DeputyProcess& p) {
    if (!p.identity_changed) return nullptr;
    auto found = std::ranges::find_if(p.threads, [](auto& each) { return each.second->told.may_wait() && !each.second->call.has_ended(); });
    return found == p.threads.end() ? nullptr : found->second.get();
}

static void follow_in_file(DeputyThread&, const SlotOp&);

// The sixth argument is the number that the guest has got.
static bool note_control(DeputyThread& t, const CallArgs& a) {
    auto call = op(SYS_fcntl, {a[0], a[1], a[2]});
    switch (static_cast<uint32_t>(a[1])) {
        case F_SETFL: follow_in_file(t, call); return true;
        case F_SETFD: t.told.waiting.push_back({call}); return true;
        case F_DUPFD: case F_DUPFD_CLOEXEC: t.told.waiting.push_back({.op = call, .opens = static_cast<int>(a[5])}); return true;
        default: return false;
    }
}

void queue_mask(DeputyThread& t, uint64_t mask) {
    ToldCall call{.op = op(SYS_rt_sigprocmask, {SIG_SETMASK, 0, 0, sizeof mask})};
    std::memcpy(call.memory.emplace().data(), &mask, sizeof mask);
    t.told.waiting.push_back(call);
}

// Mostly a call comes right behind it and takes it along. We must not wait for one that needs a file server. Until that is made, its
// thread makes the one-way calls of its whole process, and all other calls of that process are queued.
void SyscallServer::on_told(Thread& caller, const CallHead& head, View body) {
    auto slow = thread_at_slow_calls(*caller.process);
    auto& t = slow ? *slow : caller;
    t.told.are_slow = t.told.may_wait() || may_wait_for_server(t, head);
    auto& a = head.args;
    switch (head.nr) {
        case SYS_readlink: return metadata_.on_looked_up(static_cast<uint32_t>(a[1]), a[0]);
        case SYS_rt_sigaction:
            if (!note_action(t, head, body)) return session_.link_lost({"an action for a signal that makes no sense"});
            break;
        case SYS_openat:
            if (!metadata_.open_pinned(t, head)) return session_.link_lost({"a file opened that it wasn't told of"});
            break;
        case SYS_close: t.told.waiting.push_back({op(SYS_close, {a[0]})}); break;
        case SYS_dup: case SYS_dup2: case SYS_dup3:
            t.told.waiting.push_back({.op = op(head.nr, {a[0], a[1], a[2]}), .opens = static_cast<int>(a[head.nr == SYS_dup ? 5 : 1])});
            break;
        case SYS_lseek:
            // On ext4, a directory whose very first read is made at its end stays empty after a rewind. So one comes before.
            if (a[1] == kEndOfHashedDirectory) follow_in_file(t, op(SYS_getdents64, {a[0], 0, 0}));
            follow_in_file(t, op(SYS_lseek, {a[0], a[1], a[2] == SEEK_SET ? a[2] : SEEK_CUR}));
            break;
        case SYS_fcntl:
            if (!note_control(t, a)) return session_.link_lost({"an fcntl without a number"});
            break;
        default: return session_.link_lost({"a call without a number"});
    }
    if (t.told.waiting.size() > kMostTold * (slow ? t.process->threads.size() : 1)) return session_.link_lost({"too much that a guest has done without waiting"});
    auto& count = stats_.calls[head.nr];
    count.count++, count.told++;
    told_by_ = t.tid;
    if (!link_.has_buffered_frame()) see_to_told(t);
}

bool SyscallServer::note_action(Thread& t, const CallHead& head, View body) {
    if (auto signal = static_cast<int>(head.args[0]); head.args[5] && ignored_by_default(signal)) {
        t.process->used_up |= bit(signal);
        return true;
    }
    HeapArena arena;
    auto call = decode_call(body, arena);
    ToldCall::Memory action{};
    static_assert(sizeof(SignalAction) <= sizeof action);
    if (!call || call->in_bytes != sizeof(SignalAction)) return false;
    std::memcpy(action.data(), reinterpret_cast<const void*>(call->deputy[1]), sizeof(SignalAction));
    t.told.waiting.push_back({op(SYS_rt_sigaction, {head.args[0], 0, 0, sizeof(uint64_t)}), action});
    return true;
}

// It has found its thread blocking it (remote/forwarding/signals/pending.cc). Only to itself may a thread queue what claims to be somebody else's; there it is
// also ahead of later ones of its kind that wait for the process.
void SyscallServer::on_handed_back(const SignalFrame& f) {
    auto t = table_.thread(f.tid);
    if (!t || t->process->pid != f.pid || !t->process->state.is_remote()) return;
    if (t->told.waiting.size() >= kMostTold) return session_.link_lost({"too many signals handed back"});
    guard_.on_handed_back(f.pid, f.info);
    auto& ids = t->process->ids;
    ToldCall call{.op = op(SYS_rt_tgsigqueueinfo, {ids.own_id(), ids.id_of(f.tid), static_cast<uint64_t>(f.info.si_signo)}), .pointer = 3};
    std::memcpy(call.memory.emplace().data(), &f.info, sizeof(ToldCall::Memory));
    t->told.waiting.push_back(call);
    see_to_told(*t);
}

// Position and flags are the open file's, so a copy of the descriptor will do, if there is that file yet.
static void follow_in_file(DeputyThread& t, const SlotOp& call) {
    auto file = t.told.have_files_to_open() ? UniqueFd() : get_descriptor(t.process->pidfd.get(), t.tid, static_cast<int>(call.args[0]));
    // The deputy makes it if we have no descriptor left for the copy, and must not be overtaken then.
    auto is_alike = [&](const ToldCall& earlier) { return earlier.op.nr == call.nr; };
    if (!file || std::ranges::any_of(t.told.waiting, is_alike) || std::ranges::any_of(t.told.posted, is_alike)) t.told.waiting.push_back({call});
    else syscall(call.nr, file.get(), call.args[1], call.args[2]);
}

// Of those that wait as many as one hand-over takes. They are to be the first operations that its deputy is posted next.
std::vector<SlotOp> take_told(DeputyThread& t, bool ends_at_first_number) {
    constexpr size_t kBehindOthers = OMX_PAGE / 2, kBytes = sizeof(ToldCall::Memory);
    constexpr size_t kAtOnce = (OMX_PAGE - kBehindOthers - sizeof(siginfo_t)) / kBytes;              // see put_faults_back
    static_assert(kAtOnce <= OMX_MAX_OPS);
    auto &waiting = t.told.waiting, &posted = t.told.posted;
    auto end = waiting.begin() + std::min<ptrdiff_t>(std::ssize(waiting), kAtOnce);
    if (end != waiting.end() && (end->op.flags & OMX_OP_IF_FAILED)) --end;
    if (auto opens = std::find_if(waiting.begin(), end, may_be_refused); ends_at_first_number && opens != end) end = opens + 1;
    if (auto decides = std::find_if(waiting.begin(), end, [](auto& call) { return call.then != nullptr; }); decides != end) end = decides + 1;
    posted.assign(waiting.begin(), end);
    waiting.erase(waiting.begin(), end);
    std::vector<SlotOp> ops;
    for (auto& call : posted) {
        if (call.prepare) call.prepare(call.op, own_place(t), {in_slot(t, own_place(t), ToldCall::kRoomBytes), ToldCall::kRoomBytes});
        if (call.memory) call.op.args[call.pointer] = own_data(t, call.memory->data(), kBytes, kBehindOthers + ops.size() * kBytes);
        if (call.op.nr == SYS_rt_sigprocmask) t.trap_blocked = Reader(std::as_bytes(std::span(*call.memory))).get<uint64_t>() & bit(SIGTRAP);
        ops.emplace_back(call.op).result = kNotMade;
        if (may_be_refused(call)) ops.back().flags |= OMX_OP_STOP_ON_ERROR;
    }
    return ops;
}

void SyscallServer::see_to_told(Thread& t) {
    if (!t.told.waiting.empty() && t.call.is_idle()) run_waiting(t);
}

// Of who was the last to tell. His own next call waits for his deputy anyway; but another thread, or process, may have heard from him
// through memory, and has a deputy of its own. None of these calls waits for anything but a CPU.
void SyscallServer::see_to_told() {
    auto tid = std::exchange(told_by_, {});
    if (auto t = table_.thread(tid)) see_to_told(*t);
    if (auto t = table_.thread(tid); t && t->told.may_wait()) return;
    injector_.wait_for_deputy(tid, [](const Thread& t) {
        return !t.told.all_made() && t.call.is_posted() && !t.call.has_guest_call();
    });
    constexpr unsigned kLooks = 16, kRestUs = 50;
    for (unsigned looks = 0; is_at_told_calls(table_.thread(tid)); looks++) {
        int status = 0;
        if (waitpid(tid.value, &status, __WALL | WNOHANG) != tid.value) looks < kLooks ? sched_yield() : usleep(kRestUs);
        else injector_.pass_on(tid, status);
    }
}

}  // namespace omx
