// Large shared mappings are compared with their twins before each call that could reveal a store. This decides when
// that costs so much that their guests are better off at home, and how often they are compared between calls.
// Accesses to remote memory are weighed in the same way.
#pragma once
#include <algorithm>
#include <chrono>

namespace omx {

class SyncBudget {
public:
    using Clock = std::chrono::steady_clock;

    [[nodiscard]] bool is_due(Clock::time_point now) const { return now >= next_; }
    // False once they have taken two seconds more than a quarter of the time. No single one is enough for that.
    bool spend(Clock::time_point from, Clock::time_point to) {
        using namespace std::chrono_literals;
        next_ = to + 50 * (to - from);
        owed_ = std::max(Clock::duration(), owed_ - std::max(Clock::duration(), from - last_) / 3) +
                std::min<Clock::duration>(to - from, 250ms);
        last_ = to;
        return owed_ < 2s;
    }
    [[nodiscard]] Clock::duration excess() const { return owed_; }

private:
    Clock::time_point next_, last_;
    Clock::duration owed_{};
};

}  // namespace omx
