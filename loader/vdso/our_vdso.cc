#include "loader/vdso/our_vdso.h"
#include "loader/blobs.h"
#include "loader/image/image_check.h"
#include "loader/restore/restore.h"
#include "loader/stub/clock_page.h"
#include "loader/stub/plan.h"
#include "loader/vdso/clock_offsets.h"
#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

namespace omx {
namespace {

static_assert(offsetof(omx_clock, clock_gettime) == OMX_NODE_GETTIME && offsetof(omx_clock, page) == OMX_NODE_PAGE);
static_assert(offsetof(omx_clock, gettimeofday) == OMX_NODE_GETTIMEOFDAY && sizeof(omx_clock) == OMX_NODE_BYTES);
static_assert(offsetof(omx_clock, clock_getres) == OMX_NODE_GETRES && offsetof(omx_clock, getcpu) == OMX_NODE_GETCPU);
static_assert(offsetof(omx_clock_page, clock[OMX_REALTIME].ahead) == OMX_ENTRY_AHEAD);
static_assert(offsetof(omx_clock_page, clock[OMX_REALTIME].least) == OMX_ENTRY_LEAST);
static_assert(sizeof(omx_clock_page::clock[0]) == 1 << OMX_ENTRY_SHIFT);
static_assert(OMX_REALTIME_COARSE << OMX_ENTRY_SHIFT == OMX_COARSE_ENTRY);
static_assert(OMX_TAI == OMX_ENTRY_OF_TAI && OMX_RAW == OMX_ENTRY_OF_TAI + 1);
static_assert(offsetof(omx_clock_page, cpus) == OMX_PAGE_CPUS);
static_assert(offsetof(omx_clock_page, memory_nodes) == OMX_PAGE_MEMORY_NODES);

bool is_ours(int memory, uint64_t at) {
    View plain = our_vdso();
    Bytes there(plain.size());
    constexpr size_t kHeaderBytes = 64;                  // most pages that are looked at are none of it
    for (size_t bytes : {kHeaderBytes, there.size()}) {
        auto got = pread(memory, there.data(), bytes, static_cast<off_t>(at));
        if (got != static_cast<ssize_t>(bytes) || std::memcmp(there.data(), plain.data(), kHeaderBytes) != 0)
            return false;
    }
    there = without_clock(std::move(there));             // which is filled in wherever it goes
    return std::memcmp(there.data(), plain.data(), plain.size()) == 0;
}

void cut_out(std::vector<MapsEntry>& maps, size_t index, uint64_t start, uint64_t end) {
    auto before = maps[index], behind = before;
    maps[index].start = start, maps[index].end = end;
    before.end = start, behind.start = end;
    auto at = maps.begin() + static_cast<ptrdiff_t>(index);
    if (behind.start < behind.end) at = maps.insert(at + 1, behind) - 1;
    if (before.start < before.end) maps.insert(at, before);
}

}  // namespace

uint64_t our_vdso_bytes() { return (our_vdso().size() + kPage - 1) / kPage * kPage; }

std::optional<uint64_t> find_our_vdso(const ProcDir& process, std::vector<MapsEntry>& maps) {
    uint64_t bytes = our_vdso_bytes();
    constexpr uint64_t kMostBytes = 1 << 20;             // of a mapping that is worth a look: no program's code
    auto memory = process.open_file("mem", O_RDONLY);
    if (!memory) return std::nullopt;
    for (size_t i = 0; i < maps.size(); i++) {
        auto& e = maps[i];
        if (e.inode != 0 || e.prot != (PROT_READ | PROT_EXEC) || !e.path.empty() || e.end - e.start > kMostBytes)
            continue;
        for (uint64_t at = e.start; at + bytes <= e.end; at += kPage)
            if (is_ours(memory->get(), at)) {
                cut_out(maps, i, at, at + bytes);
                return at;
            }
    }
    return std::nullopt;
}

}  // namespace omx
