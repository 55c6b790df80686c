// System V shared memory of guests (segments.h): it is attached, kept in step like a file that is mapped shared, and
// detached. On the node it is a segment of the same number (remote/mm/segments.cc).
#include <sys/mman.h>
#include <sys/shm.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#include <algorithm>
#include <map>

#include "supervisor/base/job_setup.h"
#include "supervisor/fs/file_server.h"
#include "supervisor/mm/deputy_mappings.h"
#include "supervisor/process/deputy_injector.h"
#include "supervisor/process/process_table.h"
#include "supervisor/session/node_session.h"

namespace omx {

using namespace std::chrono;

namespace {
constexpr milliseconds kLooksForOthersEvery{20};

uint64_t ipc_namespace(const std::string& pid) {
    struct stat its{};
    return stat(fmt::format("/proc/{}/ns/ipc", pid).c_str(), &its) == 0 ? its.st_ino : 0;
}

// A deputy may be attaching or detaching one, or making a child that has them all: then the kernel's count isn't ours.
bool counts_change(const auto& threads) {
    return std::ranges::any_of(threads, [](auto& each) {
        auto& t = *each.second;
        if (!t.active) return !t.told.waiting.empty();
        return t.active->from.ours() || t.active->call.nr == SYS_shmat || t.active->call.nr == SYS_clone;
    });
}
}  // namespace

// Why only a process that is at home can have it; empty: nothing is in the way, or it doesn't exist.
std::string DeputyMappings::why_not_to_attach(const Process& p, int id) const {
    if (ipc_namespace("self") != ipc_namespace(std::to_string(p.pid.value)))
        return "its System V memory is in a namespace of its own";
    shmid_ds about{};
    if (shmctl(id, IPC_STAT, &about) < 0) return "its supervisor may not look at that segment";
    auto most = setup_.node_features.has(Feature::large_mappings) ? uint64_t{OMX_BIG_BASE - OMX_SEGMENTS_BASE} / 8 : kMaxSharedBytes;
    if (about.shm_segsz > most) return fmt::format("a segment of more than {} KiB can't be on two machines at once", most >> 10);
    if (!counts_change(table_.threads()) && shared_.segments().others_have(id))
        return "a segment that somebody at home has can't be on two machines at once";
    return shared_.has_room_for(about.shm_segsz) ? "" : "more shared memory than a node may have at once";
}

// By the deputy, at a place of its own: every error is the kernel's, but for the guest's address, of which the node's
// kernel judges.
void DeputyMappings::start_attach(Thread& t, const CallHead& head, const CallOrigin& from) {
    ActiveCall active{.from = from, .since = steady_clock::now()};
    active.call = {.tid = t.tid, .nr = head.nr, .guest = head.args};
    if (setup_.trace_file) active.text = fmt::format("shmat({}, …)", static_cast<int>(head.args[0]));
    active.only_home = why_not_to_attach(*t.process, static_cast<int>(head.args[0]));
    shmid_ds about{};
    shmctl(static_cast<int>(head.args[0]), IPC_STAT, &about);
    std::vector<SlotOp> ops{op(
        SYS_shmat, {head.args[0], shared_.segments().room_for(t.process->pid, about.shm_segsz), head.args[2] & SHM_RDONLY},
        OMX_OP_STOP_ON_ERROR)};
    if (!active.only_home.empty()) ops.push_back(op(SYS_shmdt, {0}, OMX_OP_RESULT_AS_ARG0));
    t.active = std::move(active);
    injector_.post(t, ops, false);
    if (injector_.wait_inline(t, 300)) hooks_.collect(t);
}

void DeputyMappings::finish_attach(Thread& t, const ReplyHead& head) {
    if (head.restart || (head.result < 0 && head.result > -4096)) return reply(t, head);
    auto why = std::exchange(t.active->only_home, {});
    if (!why.empty()) return reply(t, {0, kComeHome}, std::as_bytes(std::span(why)));
    auto& args = t.active->call.guest;
    int id = static_cast<int>(args[0]);
    bool writable = !(args[2] & SHM_RDONLY);
    shmid_ds about{};
    shmctl(id, IPC_STAT, &about);
    shared_.segments().attached({t.process->pid, id, static_cast<uint64_t>(head.result), writable, about.shm_segsz});
    auto& f = shared_.segment(id, ipc_namespace("self"), about.shm_segsz, writable, file_server_.next_handle());
    tell_shared();
    auto [key, grant] = shared_.grant(f, writable);
    Bytes attachment;
    Writer w(attachment);
    key.encode(w), grant.encode(w), w.put(static_cast<uint32_t>(about.shm_perm.__key));
    reply(t, {0, 0}, View(attachment));
    SharedFiles::granted(f);
    if (!opened_look_.is_set()) opened_look_.ring_in(kLooksForOthersEvery);
}

// Each argument is the number of a segment, with one added, and a bit that says whether it could write to it; or 0.
void DeputyMappings::on_detached(Thread& t, const CallHead& head) {
    for (auto told : head.args) {
        if (!told) continue;
        auto place = shared_.segments().detached(t.process->pid, static_cast<int>((told >> 1) - 1), told & 1);
        if (place) t.told.waiting.push_back({op(SYS_shmdt, {place->at})});
    }
}

// Nothing tells of who attaches a segment later, nor of what he writes there: it is looked for.
void DeputyMappings::look_at_shared() {
    if (!session_.is_up()) return;
    bool counts_agree = !counts_change(table_.threads());
    if (counts_agree) shared_.look_at_opened(link_);
    if (!counts_agree || shared_.has_segments()) opened_look_.ring_in(kLooksForOthersEvery);
}

// Who stays away after all needs them there again, before its own mappings of them go: what nobody has attached any more may
// cease to exist. What had not been moved yet is there still, and the kernel refuses to put it there twice.
void DeputyMappings::attach_again(Process& p, const Homecoming& h) {
    auto idle = std::ranges::find(p.threads, Thread::State::idle, [](auto& t) { return t.second->state; });
    if (h.segments.empty() || idle == p.threads.end()) return;
    auto& ops = idle->second->told.waiting;
    for (auto& place : h.segments) {
        shared_.segments().attached(place);
        ops.push_back({op(SYS_shmat, {static_cast<uint64_t>(place.id), place.at, place.writable ? 0u : uint64_t{SHM_RDONLY}})});
    }
    for (auto& g : h.image->regions)
        if (g.kind == RegionKind::shared_file) ops.push_back({op(SYS_munmap, {g.start, g.end - g.start})});
}

}  // namespace omx
