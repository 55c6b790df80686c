#include "remote/checkpoints/pages/split_remaps.h"

#include <sys/mman.h>

#include "loader/procfs/maps.h"
#include "loader/procfs/proc_files.h"
#include "remote/process/records/guest.h"

namespace omx {
namespace {

// Advice splits a mapping natively too, as numpy's MADV_HUGEPAGE does.
bool would_be_one_mapping(HomeTid tid, uint64_t start, uint64_t bytes) {
    auto process = ProcDir::open(HomePid(tid.value));
    auto maps = process ? read_smaps(*process) : fail("");
    if (!maps) return false;
    auto first = std::ranges::upper_bound(*maps, start, {}, &MapsEntry::end);
    for (auto each = first; each != maps->end(); ++each) {
        if (each->inode || each->prot != first->prot || ((each->traits ^ first->traits) & trait::all) ||
            (each != first && each->start != std::prev(each)->end))
            return false;
        if (each->end - start >= bytes) return true;
    }
    return false;
}

}  // namespace

bool SplitRemaps::should_go_home(GuestThread& t) {
    auto& p = *t.process;
    const auto& regs = t.at_stop;
    bool only_shrinks = regs.rdx <= regs.rsi && !(regs.r10 & ~uint64_t{MREMAP_MAYMOVE});
    p.memory.through(t.tid);
    return !only_shrinks && p.stage == GuestProcess::Stage::running && !have_tried_.contains(p.pid) &&
           p.memory.is_split(regs.rdi, regs.rsi) && would_be_one_mapping(t.tid, regs.rdi, regs.rsi) &&
           have_tried_.insert(p.pid).second;
}

}  // namespace omx
