// Predicts a machine's or cgroup's free memory from its samples, and from the moves that it cannot measure yet.
#pragma once
#include <algorithm>
#include <deque>
#include <map>

#include "loader/os/memory_left.h"

namespace omx {

constexpr float kMib = 1 << 20;
// Of a link whose rate is not known.
constexpr float kUsualBytesPerS = 1e8F;

// The bytes that stay free of so many.
double reserve_of(double total);

struct MemoryOutlook {
    float free_bytes = 1e15F;
    float reserve_bytes = 0;
    float growth = 0;   // Of the memory in use, in bytes a second.
    float trend_s = 0;  // The growth is expected to go on for as long as it has lasted.
    // The figures above count departures as over. This is the least that is free before they are, and when.
    float low_bytes = 1e15F, low_in_s = 0;

    // Below zero there is a shortage.
    [[nodiscard]] float spare_in(float seconds) const {
        return free_bytes - reserve_bytes - growth * std::min(seconds, trend_s);
    }
    // Both are negative for a process that leaves.
    void add(float bytes, float its_growth) {
        free_bytes -= bytes;
        low_bytes -= bytes + its_growth * low_in_s;
        growth = std::max(0.0F, growth + its_growth);
    }
};

class MemoryGauge {
public:
    using MoveKey = std::pair<uint64_t, uint64_t>;
    enum class Counting { all_moves, arrivals, departures };

    void record(const MemoryStatus&, double now);
    // `bytes` and `growth` are negative for a departure.
    void begin_move(MoveKey, float bytes, float growth);
    void end_move(MoveKey, bool moved, double now);
    // If the other gauge measures the same memory, its moves count here too, except those whose key begins with `own`.
    // The keys of this gauge's own moves must begin with 0.
    void follow_moves_of(const MemoryGauge&, uint64_t own, double now);
    [[nodiscard]] MemoryOutlook outlook(Counting = Counting::all_moves) const;

private:
    struct Sample {
        double time, available, stalled_s;
    };
    struct PendingMove {
        float bytes, growth;
        double began = 0;
        double until = 0;  // 0: it is under way. Else it is over, but its memory may not have been freed yet.
        double available_at_end = 0;
    };
    void follow_trend(const Sample&);
    void extend_trend(const Sample&);
    void find_low_point(MemoryOutlook&) const;

    std::deque<Sample> samples_;
    std::map<MoveKey, PendingMove> moves_;
    double total_ = 0, growth_ = 0, grown_ = 0;
    uint64_t domain_ = 0;
    bool is_stalling_ = false;
};

}  // namespace omx
