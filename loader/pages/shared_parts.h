// Memory that processes share, as a process on its way has it mapped. What comes for it is written to the memory itself: the
// process may have it mapped for reading only, and then no kernel lets anybody write there, not even a debugger.
#pragma once
#include "loader/image/image.h"
#include "loader/pages/page_source.h"
#include <algorithm>
#include <unordered_map>
#include <utility>

namespace omx {

struct SharedPart {
    uint64_t start = 0, end = 0;       // where it is mapped,
    uint64_t offset = 0;               // from there on
    int memory = -1;                   // borrowed
};

// One run of pages may go over several mappings that lie side by side. What lies in one of `parts`, which ascend and have a
// start and an end, is handed to `inside` with it, all else to `rest`. False: one of these has said so.
template <class Part>
bool fill_parts(const std::vector<Part>& parts, uint64_t address, View data, auto&& inside, auto&& rest) {
    auto take = [&](uint64_t until) {
        auto some = data.first(std::min<uint64_t>(data.size(), until - std::min(until, address)));
        data = data.subspan(some.size());
        return std::pair(std::exchange(address, address + some.size()), some);
    };
    auto part = std::ranges::upper_bound(parts, address, {}, &Part::end);      // the first that ends behind it
    for (; part != parts.end() && !data.empty(); ++part) {
        if (auto [at, before] = take(part->start); !before.empty() && !rest(at, before)) return false;
        if (auto [at, its] = take(part->end); !its.empty() && !inside(*part, at, its)) return false;
    }
    return data.empty() || rest(address, data);
}
// `inside` of memory that is shared.
bool write_shared(const SharedPart&, uint64_t address, View);

// Memory that several processes share, by the inode that they name it by, goes with the first of them, however they have mapped
// it: what of it is in `sent` is taken out of a process's `own` pages, and the rest added to `sent`.
using SentMemory = std::unordered_map<uint64_t, Ranges>;
void leave_out_sent(std::vector<PageRange>& own, const std::vector<Region>&, const std::vector<FileKey>&, SentMemory& sent);

}  // namespace omx
