#include "loader/pages/shared_parts.h"
#include <unistd.h>

namespace omx {

bool write_shared(const SharedPart& part, uint64_t address, View data) {
    auto at = static_cast<off_t>(part.offset + (address - part.start));
    return pwrite(part.memory, data.data(), data.size(), at) == std::ssize(data);
}

void leave_out_sent(std::vector<PageRange>& own, const std::vector<Region>& regions, const std::vector<FileKey>& files,
                    SentMemory& sent) {
    for (auto& g : regions) {
        if (g.kind != RegionKind::shared_anonymous) continue;
        auto& gone = sent[files[static_cast<size_t>(g.file)].inode];
        std::erase_if(own, [&](auto& r) { return r.start == g.start; });
        uint64_t end = g.file_offset + (g.end - g.start);
        for (auto [from, to] : without({{g.file_offset, end}}, gone))
            own.push_back({g.start + (from - g.file_offset), g.start + (to - g.file_offset), true});
        gone = united(gone, {{g.file_offset, end}});
    }
}

}  // namespace omx
