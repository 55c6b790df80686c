// The polls in which one process spins, and which home has found empty. It decides for how long the node may repeat
// that answer (docs/internals/forwarding.md#busy-polling). It does no I/O and reads no clock.
#pragma once
#include <algorithm>
#include <chrono>
#include <map>
#include <utility>
#include <vector>

#include "protocol/base/types.h"

namespace omx {

class EmptyPolls {
public:
    using Time = std::chrono::steady_clock::time_point;
    // All that the call's result depends on.
    using Question = std::vector<uint64_t>;

    // If not, the caller forwards the call. So many `spinners` take turns at the worker, which lengthens their gaps.
    bool is_known_empty(HomeTid caller, const Question& question, Time now, size_t spinners = 1) {
        const auto gap = now - std::exchange(last_, now);
        const bool spins = gap <= kLongestGap * static_cast<int>(std::min(spinners, kMostTurns));
        spun_ = std::clamp(spins ? spun_ + gap : spun_ - gap, Time::duration(), kSpinPerAge * kOldestAnswer);
        auto known = answered_.find(question);
        if (spins && known != answered_.end() && now - known->second < spun_ / kSpinPerAge) return true;
        asked_[caller] = question;
        return false;
    }

    // Home has answered a thread with 0. False if that was no poll which is followed here.
    bool on_empty_reply(HomeTid caller, Time now) {
        auto asked = asked_.extract(caller);
        if (!asked) return false;
        if (!answered_.contains(asked.mapped())) {
            if (answered_.size() == kMostQuestions) return false;
            // A first answer is news, and no older one may follow it.
            for (auto& [question, time] : answered_) time = {};
        }
        spun_ += std::min<Time::duration>(now - last_, kLongestGap);
        answered_[asked.mapped()] = last_ = now;
        return true;
    }

    // The process may have learnt something.
    void outdate() { answered_.clear(), asked_.clear(); }

private:
    // A process that takes longer from one poll to the next works in between.
    static constexpr std::chrono::microseconds kLongestGap{200};
    // So a wait grows by a quarter at most, and a long one costs home a hundred calls a second.
    static constexpr int kSpinPerAge = 4;
    static constexpr Time::duration kOldestAnswer = std::chrono::milliseconds(10);
    static constexpr size_t kMostQuestions = 16, kMostTurns = 10;

    std::map<Question, Time> answered_;
    std::map<HomeTid, Question> asked_;
    Time last_;
    Time::duration spun_{};
};

}  // namespace omx
