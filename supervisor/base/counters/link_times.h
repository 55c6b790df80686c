// Measures for how long each guest goes from one round trip to the next. What remains of that time without its CPU
// time is its waiting for the link.
#pragma once
#include <algorithm>
#include <array>
#include <unordered_map>

#include "protocol/base/types.h"

namespace omx {

class LinkTimes {
public:
    // A call or a request for data has arrived, or a call that cannot block has been answered.
    void note_exchange(HomePid pid, double now) {
        auto found = guests_.find(pid);
        if (found == guests_.end()) return;
        auto& guest = found->second;
        guest.seconds += std::min(now - guest.last, longest_gap_s_);
        guest.last = now;
    }
    // It would have waited for the end of this call at home too.
    void note_unblocked(HomePid pid, double now) {
        if (auto found = guests_.find(pid); found != guests_.end()) found->second.last = now;
    }
    // The node has answered a question after so long. A gap that is much longer is spent on something else.
    void note_echo(double seconds) {
        std::shift_right(echoes_.begin(), echoes_.end(), 1);
        echoes_.front() = seconds;
        longest_gap_s_ = kLeastGapS + 2 * std::ranges::min(echoes_);
    }

    // The sum so far. A guest is measured from the first such question on.
    double seconds_of(HomePid pid) { return guests_[pid].seconds; }
    void forget(HomePid pid) { guests_.erase(pid); }

private:
    static constexpr double kLeastGapS = 4e-3;  // A call may wait for a time slice at a busy home.
    struct Guest {
        double seconds = 0, last = 0;
    };
    std::unordered_map<HomePid, Guest> guests_;
    std::array<double, 3> echoes_{};
    double longest_gap_s_ = kLeastGapS;
};

}  // namespace omx
