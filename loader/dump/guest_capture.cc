#include "loader/dump/guest_capture.h"
#include "loader/dump/capture.h"
#include "loader/island/island.h"
#include "loader/vdso/our_vdso.h"
#include "loader/procfs/proc_files.h"
#include "loader/procfs/maps.h"
#include "protocol/syscalls/remote_memory.h"
#include <algorithm>
#include <sys/mman.h>

namespace omx {
namespace {

constexpr uint64_t kScratchBytes = 64;

bool is_islands(const MapsEntry& e) {
    return e.start >= OMX_ISLAND_BASE && e.end <= OMX_ISLAND_BASE + OMX_ISLAND_BYTES;
}

bool is_shared(const MapsEntry& e) { return is_shared_anonymous(e) || is_shared_file(e); }

class Regions {
public:
    Regions(GuestCapture& capture, const ContentFinder& find, std::optional<uint64_t> vdso, Sharing sharing)
        : capture_(capture), find_(find), vdso_(vdso), sharing_(sharing) {}

    Status add(const MapsEntry& e) {
        if (e.is_vdso() || e.is_kernels_data()) return {};                 // this node's
        auto g = region_of(e);
        bool everything = false;
        if (e.start == vdso_) g.kind = RegionKind::vdso;
        else if (is_islands(e)) everything = true;      // stays, out of use: a handler may return into it
        else if (sharing_ == Sharing::ends && is_shared(e)) everything = true;
        else if (is_shared_anonymous(e)) add_shared(e, g), everything = true;
        else if (e.path == "[stack]") g.kind = RegionKind::stack;
        else if (e.path.starts_with("/memfd:") || (e.inode && find_(e.id()))) add_file(e, g);
        else if (e.shared || !e.is_anonymous())
            return fail(fmt::format("its memory at {:x}-{:x} is of a kind not known to omxsup ({})", e.start, e.end,
                                    e.path));
        bool guard = g.traits & trait::guard;
        if (g.kind == RegionKind::anonymous && !everything && !guard && (e.traits & trait::watched))
            capture_.watched.push_back({g.start, g.end});
        bool plain = g.kind == RegionKind::anonymous && !everything && (g.prot & PROT_WRITE) && (g.prot & PROT_READ);
        if (plain && !guard && !capture_.scratch) capture_.scratch = g.end - kScratchBytes;
        if (g.kind == RegionKind::stack) capture_.scratch = g.end - kScratchBytes;
        capture_.add(g, g.kind, everything);
        if (e.path == "[heap]") capture_.image.mm.brk = std::max(capture_.image.mm.brk, e.end);
        return {};
    }

private:
    int32_t index_of(const FileKey& key) {
        auto& files = capture_.image.files;
        auto same = std::ranges::find_if(files, [&](auto& f) { return f.same_content(key); });
        auto index = static_cast<int32_t>(same - files.begin());
        if (same == files.end()) files.push_back(key);
        return index;
    }

    void add_shared(const MapsEntry& e, Region& g) {
        g.file = index_of(key_of_shared_memory(e));
        g.kind = RegionKind::shared_anonymous;
        g.file_offset = e.offset;
    }

    // Content that is no file's of home was a mapping of zeroes.
    void add_file(const MapsEntry& e, Region& g) {
        static const FileKey kWindow{.device = remote_memory::kDevice};
        const FileKey* key = is_remote_memory(e) ? &kWindow : find_(e.id());
        if (!key) return;
        g.file = index_of(*key);
        g.kind = e.shared ? RegionKind::shared_file : RegionKind::file;
        g.file_offset = e.offset;
    }

    GuestCapture& capture_;
    const ContentFinder& find_;
    std::optional<uint64_t> vdso_;
    Sharing sharing_;
};

}  // namespace

bool is_shared_anonymous(const MapsEntry& e) {
    return e.shared &&
           (e.path.starts_with("/dev/zero") || e.path.starts_with(fmt::format("/memfd:{}", kSharedMemoryName)));
}

FileKey key_of_shared_memory(const MapsEntry& e) {
    return {.handle = 0, .device = 0, .inode = e.inode, .bytes = 0, .mtime_ns = 0, .ctime_ns = 0, .cacheable = false};
}

bool is_remote_memory(const MapsEntry& e) { return e.shared && e.path.starts_with(fmt::format("/memfd:{}", remote_memory::kMemfdName)); }

bool is_segment(const MapsEntry& e) { return e.shared && e.path.starts_with("/SYSV"); }

bool is_shared_file(const MapsEntry& e) {
    return e.shared && e.path.starts_with("/memfd:") && e.path.substr(7).starts_with(kSharedFileName);
}

Result<GuestCapture> capture_guest(HomePid pid, HomeTid through, const ContentFinder& find,
                                   std::span<const AddressRange> nodes, Sharing sharing) {
    GuestCapture capture;
    auto process = OMX_VALUE(ProcDir::open(HomePid(through.value)));
    capture.image.pid = pid;
    OMX_TRY(capture_layout(process, capture.image));
    auto maps = OMX_VALUE(read_smaps(process));
    auto vdso = find_our_vdso(process, maps);
    capture.own.reserve(maps.size()), capture.image.regions.reserve(maps.size());
    Regions regions(capture, find, vdso, sharing);
    auto missed = [&](const MapsEntry& e) {
        return std::ranges::none_of(nodes, [&](auto& r) { return r.start <= e.start && e.end <= r.end; });
    };
    for (const auto& e : maps)
        if (missed(e)) OMX_TRY(regions.add(e));
    return capture;
}

}  // namespace omx
