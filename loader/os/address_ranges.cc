#include "loader/os/address_ranges.h"
#include <algorithm>

namespace omx {

uint64_t bytes_of(const Ranges& ranges) {
    uint64_t bytes = 0;
    for (auto& r : ranges) bytes += r.end - r.start;
    return bytes;
}

Ranges united(const Ranges& a, Ranges b) {
    Ranges all, out;
    std::ranges::sort(b, {}, &AddressRange::start);
    std::ranges::merge(a, b, std::back_inserter(all), {}, &AddressRange::start, &AddressRange::start);
    for (auto& r : all) {
        if (!out.empty() && r.start <= out.back().end) out.back().end = std::max(out.back().end, r.end);
        else out.push_back(r);
    }
    return out;
}

Ranges without(const Ranges& a, const Ranges& b, AddressRange within) {
    Ranges out;
    auto in_b = b.begin();
    auto first = std::ranges::upper_bound(a, within.start, {}, &AddressRange::end);
    for (; first != a.end() && first->start < within.end; ++first) {
        uint64_t at = std::max(first->start, within.start), end = std::min(first->end, within.end);
        for (; at < end; at = in_b->end) {
            while (in_b != b.end() && in_b->end <= at) ++in_b;
            uint64_t until = in_b == b.end() ? end : std::min(end, in_b->start);
            if (at < until) out.push_back({at, until});
            if (until == end) break;
        }
    }
    return out;
}

bool overlaps(const Ranges& ranges, AddressRange range) {
    auto first = std::ranges::upper_bound(ranges, range.start, {}, &AddressRange::end);
    return first != ranges.end() && first->start < range.end;
}

void append(Ranges& ranges, AddressRange r) {
    if (!ranges.empty() && ranges.back().end == r.start) ranges.back().end = r.end;
    else ranges.push_back(r);
}

}  // namespace omx
