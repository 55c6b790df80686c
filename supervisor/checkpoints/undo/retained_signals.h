// The signals that a guest has been sent since its checkpoint. After a rollback it gets them again, as if it had not
// run meanwhile. So they merge as pending signals do. It does no I/O.
#pragma once
#include <algorithm>
#include <cstring>
#include <set>

#include "loader/image/image.h"
#include "protocol/base/masks.h"
#include "protocol/wire/codec.h"

namespace omx {

class RetainedSignals {
public:
    static constexpr size_t kMost = 4096;

    // It begins with the signals that were pending at the checkpoint.
    explicit RetainedSignals(std::vector<PendingSignal> pending) : signals_(std::move(pending)) {}

    // False if there are too many.
    bool add(const PendingSignal& signal) {
        const auto& info = signal.info;
        if (info.si_code == SI_TIMER && cpu_timers_.contains({info.si_signo, info.si_timerid})) return true;
        if (erase_one(resent_, info)) return true;
        auto merges = [&](const PendingSignal& other) {
            if (other.info.si_signo != info.si_signo || other.tid != signal.tid) return false;
            return info.si_signo < kFirstRealTime || (info.si_code == SI_TIMER && other.info.si_code == SI_TIMER &&
                                                      other.info.si_timerid == info.si_timerid);
        };
        if (std::ranges::none_of(signals_, merges)) signals_.push_back(signal);
        return signals_.size() <= kMost;
    }
    // The node has handed it back, so it is pending at home again.
    void remove(const siginfo_t& info) { erase_one(signals_, info); }
    // A CPU timer is restored with the checkpoint, and will expire again.
    void note_cpu_timer(const siginfo_t& info) { cpu_timers_.emplace(info.si_signo, info.si_timerid); }
    // These were sent to one node, and are about to be sent to the next.
    void expect_again(std::vector<PendingSignal> signals) { resent_ = std::move(signals); }

    [[nodiscard]] const std::vector<PendingSignal>& all() const { return signals_; }
    OMX_FIELDS(signals_, resent_, cpu_timers_)

private:
    static bool erase_one(std::vector<PendingSignal>& from, const siginfo_t& info) {
        auto found = std::ranges::find_if(from, [&](const PendingSignal& each) {
            return each.info.si_signo == info.si_signo && each.info.si_code == info.si_code &&
                   each.info.si_pid == info.si_pid && each.info.si_value.sival_ptr == info.si_value.sival_ptr;
        });
        if (found == from.end()) return false;
        from.erase(found);
        return true;
    }

    std::vector<PendingSignal> signals_, resent_;
    std::set<std::pair<int, int>> cpu_timers_;
};

}  // namespace omx
