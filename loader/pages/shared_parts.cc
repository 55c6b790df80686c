#include "loader/pages/shared_parts.h"
#include <unistd.h>

namespace omx {

bool write_shared(const SharedPart& part, uint64_t address, View data) {
    auto at = static_cast<off_t>(part.offset + (address - part.start));
    return pwrite(part.memory, data.data(), data.size(), at) == std::ssize(data);
}

void leave_out_sent(std::vector<PageRange>& own, const std::vector<Region>& regions, const std::vector<FileKey>& files,
                    SentMemory& sent) {
    Ranges sent_here;
    for (auto& g : regions) {
        if (g.kind != RegionKind::shared_anonymous) continue;
        auto& gone = sent[files[static_cast<size_t>(g.file)].inode];
        uint64_t end = g.file_offset + (g.end - g.start);
        for (auto [from, to] : without(gone, {}, {g.file_offset, end}))
            append(sent_here, {g.start + (from - g.file_offset), g.start + (to - g.file_offset)});
        gone = united(gone, {{g.file_offset, end}});
    }
    if (!sent_here.empty()) take_parts(own, sent_here);
}

}  // namespace omx
