#include "loader/image/region_calls.h"

#include <linux/membarrier.h>
#include <sys/mman.h>
#include <sys/syscall.h>

#include "loader/image/protection_keys.h"
#include "protocol/recorder/precondition.h"

namespace omx {
namespace {

// These barriers fail without a registration. The last is MEMBARRIER_CMD_GET_REGISTRATIONS (Linux 6.3), for the one
// that does not.
constexpr std::array<uint32_t, 4> kBarrierQuestions{MEMBARRIER_CMD_PRIVATE_EXPEDITED,
                                                    MEMBARRIER_CMD_PRIVATE_EXPEDITED_SYNC_CORE,
                                                    MEMBARRIER_CMD_PRIVATE_EXPEDITED_RSEQ, 1 << 9};

}  // namespace

SystemCalls mapping_region(const Region& region, uint32_t prot, int fd, const AddressGaps& in_place) {
    const bool is_shared = fd >= 0 && region.kind >= RegionKind::shared_anonymous;
    uint64_t flags = MAP_FIXED_NOREPLACE | (is_shared ? MAP_SHARED : MAP_PRIVATE) | (fd < 0 ? MAP_ANONYMOUS : 0);
    if (region.kind == RegionKind::stack) flags |= MAP_GROWSDOWN | MAP_STACK;
    if (region.traits & trait::grows_down) flags |= MAP_GROWSDOWN;
    if (region.traits & trait::no_reserve) flags |= MAP_NORESERVE;
    const uint64_t offset = fd < 0 ? 0 : region.file_offset;
    SystemCalls calls;
    uint64_t mapped = 0;
    for (auto [start, end] : in_place.within(region.start, region.end)) {
        calls.push_back({SYS_mmap, {start, end - start, prot, flags, static_cast<uint64_t>(fd), offset}, "mapping"});
        mapped += end - start;
    }
    if (mapped == region.end - region.start) return calls;
    OMX_EXPECT(fd < 0, 0);
    calls.push_back(protecting_region(region, prot));
    return calls;
}

SystemCall protecting_region(const Region& region, uint32_t prot) {
    return {SYS_mprotect, {region.start, region.end - region.start, prot}, "protecting"};
}

SystemCalls calls_for_traits(const Region& region) {
    SystemCalls calls;
    auto with = [&](uint64_t argument) { return CallArgs{region.start, region.end - region.start, argument}; };
    // The failure of a hint changes nothing but speed.
    auto hint = [&](uint32_t bit, uint64_t advice) {
        if (region.traits & bit) calls.push_back({SYS_madvise, with(advice), "advising on", true});
    };
    auto require = [&](uint32_t bit, uint64_t advice, const char* doing) {
        if (region.traits & bit) calls.push_back({SYS_madvise, with(advice), doing});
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
    calls.push_back({SYS_mlock2, with(MLOCK_ONFAULT), "locking", !(region.prot & PROT_READ)});
    if (!(region.traits & trait::locked_on_fault)) calls.push_back({SYS_mlock2, with(0), "faulting in", true});
    return calls;
}

SystemCalls locking_future_memory(const Image& image) {
    if (!(image.locks_future & MCL_FUTURE)) return {};
    return {{SYS_mlockall, {image.locks_future & (MCL_FUTURE | MCL_ONFAULT)}, "locking what is to come"}};
}

prctl_mm_map layout_for_kernel(const MmFields& mm) {
    return {mm.start_code, mm.end_code, mm.start_data, mm.end_data, mm.start_brk, mm.brk, mm.start_stack,
            mm.arg_start,  mm.arg_end,  mm.env_start,  mm.env_end,  nullptr,      0,      UINT32_MAX};
}

SystemCalls asking_for_barriers() {
    SystemCalls calls;
    for (auto command : kBarrierQuestions) calls.push_back({SYS_membarrier, {command}, "", true});
    return calls;
}

// The command that registers for a barrier is the bit above its own.
uint32_t barriers_told(std::span<const int64_t> results) {
    if (!OMX_EXPECT(results.size() == kBarrierQuestions.size(), 0)) return 0;
    uint32_t barriers = results.back() > 0 ? results.back() & MEMBARRIER_CMD_REGISTER_GLOBAL_EXPEDITED : 0;
    for (size_t i = 0; i + 1 < results.size(); i++)
        if (results[i] == 0) barriers |= kBarrierQuestions.at(i) << 1;
    return barriers;
}

SystemCalls asking_about_memory() {
    auto calls = asking_for_barriers();
    calls.push_back({SYS_brk, {0}, "asking for the end of its heap"});
    std::ranges::copy(asking_for_keys(), std::back_inserter(calls));
    return calls;
}

void note_memory_answers(Image& image, std::span<const int64_t> results) {
    constexpr size_t kBrkAt = kBarrierQuestions.size();
    if (!OMX_EXPECT(results.size() > kBrkAt, image.pid.value)) return;
    image.barriers = barriers_told(results.first(kBrkAt));
    image.mm.brk = std::max(image.mm.start_brk, static_cast<uint64_t>(results[kBrkAt]));
    image.keys = keys_told(results.subspan(kBrkAt + 1));
}

}  // namespace omx
