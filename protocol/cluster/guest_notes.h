// The guests that would die with each supervisor, as its notes have named them.
#pragma once
#include <map>

#include "protocol/cluster/node_control.h"

namespace omx {

class GuestNotes {
public:
    using ByPid = std::map<int32_t, GuestNote>;
    static constexpr size_t kMostNotes = 1 << 14;

    void apply(uint64_t supervisor, const GuestNote& note) {
        auto& notes = notes_[supervisor];
        count_ -= notes.erase(note.pid);
        if (note.node.empty() || count_ == kMostNotes) return;
        notes[note.pid] = note;
        count_++;
    }
    // That supervisor has ended. If it has done so in order, it has taken back all its notes.
    ByPid take(uint64_t supervisor) {
        auto entry = notes_.extract(supervisor);
        if (!entry) return {};
        count_ -= entry.mapped().size();
        return std::move(entry.mapped());
    }

private:
    std::map<uint64_t, ByPid> notes_;
    size_t count_ = 0;
};

}  // namespace omx
