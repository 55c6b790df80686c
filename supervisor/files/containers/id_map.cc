#include "supervisor/files/containers/id_map.h"

#include <sstream>

namespace omx {

IdMap::IdMap(const std::string& text, uint32_t overflow) : overflow_(overflow) {
    std::istringstream lines(text);
    for (Range range; lines >> range.inside >> range.outside >> range.count;) ranges_.push_back(range);
}

uint32_t IdMap::inside(uint32_t id) const {
    for (const auto& range : ranges_)
        if (id >= range.outside && id - range.outside < range.count) return range.inside + (id - range.outside);
    return overflow_;
}

}  // namespace omx
