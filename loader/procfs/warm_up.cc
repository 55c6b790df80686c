#include "loader/procfs/warm_up.h"
#include "loader/procfs/maps.h"
#include "loader/procfs/proc_files.h"
#include <cstdlib>
#include <malloc.h>
#include <sys/mman.h>

namespace omx {

void warm_up(int heap_ahead) {
    constexpr int kKept = 8 << 20, kBelowMmap = 100 << 10;
    constexpr uint64_t kMost = 16 << 20, kMostWritten = 2 << 20;
    mallopt(M_TOP_PAD, heap_ahead);
    mallopt(M_TRIM_THRESHOLD, kKept);
    // These settings stop glibc from raising this threshold itself, and each large frame would then fault in new pages.
    mallopt(M_MMAP_THRESHOLD, kKept / 2);
    free(malloc(kBelowMmap));
    auto self = ProcDir::open(HomePid(getpid()));
    auto text = self ? self->read_text("maps") : std::unexpected(self.error());
    auto maps = text ? parse_maps(*text) : std::unexpected(text.error());
    if (!maps) return;
    for (auto& m : *maps) {
        bool written = m.prot & PROT_WRITE;
        if (m.shared || !(m.prot & PROT_READ) || m.path.starts_with("[v")) continue;
        if (m.end - m.start > (written ? kMostWritten : kMost)) continue;
        madvise(reinterpret_cast<void*>(m.start), m.end - m.start, written ? MADV_POPULATE_WRITE : MADV_POPULATE_READ);
    }
}

}  // namespace omx
