// System V shared memory of guests. Each segment of home's that they attach has one of the same number and key here, in
// the guests' IPC namespace, and is kept in step with it as a file that is mapped shared (shared_copies.h). So the node's
// kernel attaches and detaches it as home's would. What has become of that, home hears ahead of the thread's next call.
#include <sys/syscall.h>

#include <algorithm>
#include <set>

#include "loader/dump/guest_capture.h"
#include "loader/procfs/proc_files.h"
#include "protocol/base/kernel_abi.h"
#include "remote/base/debug.h"
#include "remote/fastpath/fast_path.h"
#include "remote/mm/guest_mappings.h"
#include "remote/process/worker_setup.h"
#include "remote/session/home_session.h"
#include "remote/syscalls/syscall_forwarder.h"

namespace omx {
namespace {

// With their traits, of which maps says nothing.
std::vector<MapsEntry> mappings_of(HomeTid tid) {
    auto process = ProcDir::open(HomePid(tid.value));
    auto text = process ? process->read_text("smaps") : std::unexpected(process.error());
    auto maps = text ? parse_smaps(*text) : std::unexpected(text.error());
    return maps ? std::move(*maps) : std::vector<MapsEntry>();
}

}  // namespace

// Home has attached it, and says what is in it.
void GuestMappings::finish_attach(Thread& t, const GuestCall& call, const Reply& reply) {
    Reader r(reply.attachment);
    auto key = FileKey::read(r);
    auto grant = SharedGrant::read(r);
    auto name = static_cast<key_t>(r.get<uint32_t>());
    if (!r.finished())
        return session_.link_ended({"home's answer to shmat makes no sense", EPROTO});
    auto segment = shared_copies_.take(key, grant, [&](SharedCopies::File& f, View content) {
        return SharedCopies::make_segment(f, content, name, setup_.next_segment.get());
    });
    if (!segment) return forwarder_.call_over(t), forwarder_.go_home_for(t, call.notification, call.nr, call.args, segment.error().what);
    t.maps_shared = key.handle;
    shared_copies_.when_filled(key.handle, [this, tid = t.tid, call, key, writable = grant.writable] {
        if (auto thread = guests_.thread(tid); thread && thread->call.id == call.id) attach_filled(*thread, call, key, writable);
    });
}

void GuestMappings::attach_filled(Thread& t, const GuestCall& call, const FileKey& key, bool writable) {
    auto& p = *t.process;
    forwarder_.call_over(t);
    // It begins anew: at home, where its deputy's half goes, or here, where home must first hear that nobody has that.
    if (p.homing) {
        t.maps_shared = 0;
        p.segments.push_back({key.inode, writable});
        p.segments_changed = true;
        p.listener->answer(call.notification, -abi::kErestartNoIntr);
        return;
    }
    OMX_DEBUG("{}: attaches segment {}, {} bytes", t.tid.value, key.inode, key.bytes);
    p.lane.alone = false;                                       // see map_shared
    fast_path_.turn_lane_off(p);
    p.segments.push_back({key.inode, writable});
    t.attaches = p.segments_changed = true;
    p.listener->proceed(call.notification);
    tick_for_shared(1);
}

// What home has attached for the process, and it hasn't: it has detached it, or the kernel refused the address. Not while
// one of its threads may be about to attach what home has attached already.
void GuestMappings::tell_detached(Thread& t) {
    auto& p = *t.process;
    if (std::ranges::any_of(p.threads, [&](pid_t tid) { return guests_.thread(HomeTid(tid))->attaches; })) return;
    shared_copies_.tell_large();                                // home stores through the deputy's own attachment
    auto gone = p.segments;
    std::set<std::pair<uint64_t, uint64_t>> seen;               // a segment, and where it would begin
    for (auto& e : mappings_of(t.tid)) {
        if (!is_segment(e) || !seen.insert({e.inode, e.start - e.offset}).second) continue;
        AttachedSegment here{e.inode, !(e.traits & trait::never_written)};
        if (auto there = std::ranges::find(gone, here); there != gone.end()) gone.erase(there);
    }
    CallArgs told{};                                            // what doesn't fit is told next time
    gone.resize(std::min(gone.size(), told.size()));
    p.segments_changed = gone.size() == told.size();
    for (size_t i = 0; i < gone.size(); i++) {
        p.segments.erase(std::ranges::find(p.segments, gone[i]));
        told[i] = (gone[i].number + 1) << 1 | gone[i].writable;
    }
    GuestProcess nobody;
    Bytes body;
    Writer w(body);
    if (!gone.empty() && encode_call(t.tid, SYS_shmdt, told, nobody.memory, w)) link_.send(FrameType::call, 0, View(body));
}

}  // namespace omx
