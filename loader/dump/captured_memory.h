// How the mappings of a process become the regions of its image, wherever and for whatever it is dumped.
#pragma once
#include "loader/image/image.h"
#include "loader/pages/page_source.h"
#include "loader/procfs/maps.h"
#include "protocol/base/text.h"

namespace omx {

inline Region region_of(const MapsEntry& mapping) {
    return {mapping.start, mapping.end, mapping.prot, RegionKind::anonymous, -1, 0, mapping.traits & trait::all};
}

inline std::unexpected<Error> refusal_of(const MapsEntry& mapping, std::string_view why) {
    return fail(fmt::format("its memory at {:x}-{:x} ({}) {}", mapping.start, mapping.end,
                            mapping.path.empty() ? "anonymous" : printable(mapping.path), why));
}

struct CapturedMemory {
    Image image;
    std::vector<PageRange> own;         // Where the process may have pages of its own.
    std::vector<AddressRange> watched;  // A userfaultfd knows what has been written there.

    // With `is_read_whole`, even the pages that the process has not touched count as its own.
    void add(Region region, RegionKind kind, bool is_read_whole = false) {
        region.kind = kind;
        if (kind != RegionKind::vdso && kind != RegionKind::shared_file && !(region.traits & trait::guard))
            own.push_back({region.start, region.end, is_read_whole, kind == RegionKind::file});
        image.regions.push_back(region);
    }
};

}  // namespace omx
