// Tells spinning that is a wait from polls between small pieces of work. A wait would pass at home too, so its traps
// are no reason to return there (docs/reference/cluster.md). It does no I/O and reads no clock.
#pragma once
#include <algorithm>
#include <chrono>
#include <utility>

namespace omx {

// A process that waits stops polling when its event has come, and computes. That earns it credit for its next waits.
class WaitCredit {
public:
    using Time = std::chrono::steady_clock::time_point;

    void on_reply(Time now, bool has_event) {
        last_ = now;
        if (has_event) polls_since_event_ = 0;
    }
    // For each trapped call. True if it is a part of a wait.
    bool on_call(Time now, bool is_repeated_poll) {
        const auto gap = now - std::exchange(last_, now);
        if (!is_repeated_poll) {
            if (gap >= kLeastWork && polls_since_event_ < kFewPolls)
                credit_ = std::min(credit_ + kWaitPerWork * gap, std::max(kMostSaved, kWaitPerWork * gap));
            return false;
        }
        polls_since_event_ = std::min(polls_since_event_ + 1, kFewPolls);
        credit_ -= std::min(credit_, gap);
        return credit_.count() > 0;
    }

private:
    static constexpr Time::duration kLeastWork = std::chrono::milliseconds(2), kMostSaved = std::chrono::seconds(2);
    static constexpr int kWaitPerWork = 3, kFewPolls = 8;

    Time last_;
    Time::duration credit_{};
    int polls_since_event_ = kFewPolls;
};

}  // namespace omx
