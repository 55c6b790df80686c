#include "loader/image/region_calls.h"

#include <sys/mman.h>
#include <sys/syscall.h>

namespace omx {

std::vector<RegionCall> calls_for_traits(const Region& region) {
    std::vector<RegionCall> calls;
    auto hint = [&](uint32_t bit, uint64_t advice) {
        if (region.traits & bit) calls.push_back({"advising on", SYS_madvise, advice, true});
    };
    auto require = [&](uint32_t bit, uint64_t advice, const char* doing) {
        if (region.traits & bit) calls.push_back({doing, SYS_madvise, advice, false});
    };
    hint(trait::huge_pages, MADV_HUGEPAGE);
    hint(trait::no_huge_pages, MADV_NOHUGEPAGE);
    hint(trait::mergeable, MADV_MERGEABLE);
    hint(trait::sequential, MADV_SEQUENTIAL);
    hint(trait::random, MADV_RANDOM);
    require(trait::dont_fork, MADV_DONTFORK, "setting MADV_DONTFORK on");
    require(trait::wipe_on_fork, MADV_WIPEONFORK, "setting MADV_WIPEONFORK on");
    require(trait::dont_dump, MADV_DONTDUMP, "setting MADV_DONTDUMP on");
    require(trait::guard, kGuardInstall, "installing guard pages (Linux 6.13) at");
    if (!(region.traits & trait::locked)) return calls;
    // A plain lock reports an error if it cannot fault a page in, although the lock holds. So the lock is first set
    // without faulting. Older kernels report that error even then for memory that cannot be read.
    calls.push_back({"locking", SYS_mlock2, MLOCK_ONFAULT, !(region.prot & PROT_READ)});
    if (!(region.traits & trait::locked_on_fault)) calls.push_back({"faulting in", SYS_mlock2, 0, true});
    return calls;
}

}  // namespace omx
