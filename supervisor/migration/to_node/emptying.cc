// The memory that a process leaves behind goes, while its guest runs elsewhere.
#include <sys/mman.h>
#include <sys/syscall.h>

#include <algorithm>

#include "supervisor/migration/to_home/incoming_migration.h"
#include "supervisor/migration/to_node/deferred_work.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/deputy_injector.h"

namespace omx {

// What makes a deputy of a captured process: all its memory goes, but for the blob's places, the vDSO (it costs
// nothing) and the stack mapping, of which the pages that `ps` shows, arguments and environment, stay. Big mappings go
// in pieces: that takes long, and its guest may call meanwhile (go_on_emptying).
std::vector<SlotOp> emptying(std::vector<AddressRange> keep, const Image& image) {
    constexpr uint64_t page = OMX_PAGE, top = 0x7ffffffff000;
    keep.push_back({OMX_BLOB_BASE, OMX_BLOB_BASE + OMX_BLOB_BYTES});
    keep.push_back({OMX_SLOTS_BASE, OMX_WINDOW_BASE + OMX_WINDOW_SPAN});
    keep.push_back(kStagingArea);
    keep.push_back({OMX_BIG_BASE, OMX_BIG_BASE + OMX_BIG_SPAN});
    std::vector<SlotOp> ops;
    auto locked = [](auto& r) { return (r.traits & trait::locked) != 0; };
    if (image.locks_future || std::ranges::any_of(image.regions, locked)) ops.push_back(op(SYS_munlockall, {}));
    for (auto& r : image.regions)                       // at once: others may look who has these files mapped
        if (r.kind == RegionKind::shared_file) ops.push_back(op(SYS_munmap, {r.start, r.end - r.start}));
    for (auto& r : image.regions) {
        if (r.kind != RegionKind::stack) continue;
        uint64_t shown = image.mm.arg_start & ~(page - 1);
        if (shown > r.start && shown < r.end) ops.push_back(op(SYS_madvise, {r.start, shown - r.start, MADV_DONTNEED}));
    }
    constexpr uint64_t kPiece = 8 << 20;               // about a millisecond
    constexpr uint64_t kMostPieces = 1024;             // A huge mapping is mostly a reservation.
    for (auto& r : image.regions) {
        if (r.kind == RegionKind::stack || !r.prot || r.end - r.start <= kPiece) continue;
        uint64_t piece = kPiece * (1 + (r.end - r.start) / kPiece / kMostPieces);
        for (uint64_t at = r.start; at < r.end; at += piece) ops.push_back(op(SYS_munmap, {at, std::min(piece, r.end - at)}));
    }
    std::ranges::sort(keep, {}, &AddressRange::start);
    uint64_t from = 0x10000;
    for (auto [start, end] : keep) {
        if (start > from) ops.push_back(op(SYS_munmap, {from, start - from}));
        from = std::max(from, end);
    }
    if (from < top) ops.push_back(op(SYS_munmap, {from, top - from}));
    return ops;
}

// Of those whose guests have called in the middle of that: their next call may wait for a piece.
void DeferredWork::go_on_emptying() {
    std::erase_if(half_empty_, [this](HomePid pid) {
        auto p = table_.process(pid);
        auto t = table_.thread(HomeTid(pid.value));
        if (!p || !t || !p->state.is_remote() || p->homecoming) return true;
        if (p->emptying.empty() && (!p->coming_ahead || !p->coming_ahead->rooms.are_awaiting_calls())) return true;
        if (t->call.is_idle() && !t->call.active() && !t->call.queued()) go_on_emptying(*t);
        return false;
    });
}

// A deputy's main thread that has nothing else to do takes away what is left of its process's memory.
void DeferredWork::go_on_emptying(Thread& t) {
    auto& ops = t.process->emptying;
    if (t.tid.value != t.process->pid.value || !t.process->state.is_remote()) return;
    auto forks = [](auto& each) { return each.second->call.active() && each.second->call.active()->call.nr == SYS_clone && !each.second->call.active()->child_slot; };
    if (!ops.empty() && std::ranges::any_of(t.process->threads, forks)) return;      // see start_clone
    if (ops.empty()) {
        t.process->still_watched.reset();
        incoming_.make_rooms(t);
        if (t.call.aside() && t.call.is_idle()) takes_up_call(t);
        return;
    }
    constexpr size_t kAtOnce = 13;                       // of a new program that is all, and takes no time
    auto some = ops.begin() + (ops.size() > kAtOnce ? 1 : static_cast<ptrdiff_t>(ops.size()));
    std::vector<SlotOp> now(ops.begin(), some);
    ops.erase(ops.begin(), some);
    injector_.post_ours(t, now);
}

}  // namespace omx
