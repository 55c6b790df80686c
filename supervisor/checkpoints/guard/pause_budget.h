// How long checkpoints may pause a guest under recover = "auto" (docs/reference/recovery.md). Times are seconds. It
// does no I/O.
#pragma once
#include <algorithm>
#include <cstdint>

namespace omx {

enum class CheckpointPurpose : uint8_t {
    periodic,     // The guest is protected, and its checkpoint is old.
    before_call,  // The guest is about to be exposed.
    repeats,      // A rollback would repeat an effect.
    exposed,
    forced,   // By "always" or by a command.
    warm_up,  // It reads all memory while the guest is protected, so that the one after its first effect is short.
};

// What a supervisor's guests have left unused. It protects short-lived ones, which have earned nothing yet.
class PausePool {
public:
    static constexpr double kMost = 1;
    [[nodiscard]] double left() const { return left_; }
    void give(double seconds) { left_ = std::min(kMost, left_ + std::max(seconds, 0.0)); }
    // Returns what it could cover.
    double take(double seconds) {
        double taken = std::clamp(seconds, 0.0, left_);
        left_ -= taken;
        return taken;
    }

private:
    double left_ = kMost;
};

class PauseBudget {
public:
    static constexpr double kShare = 0.018;
    // Short pauses that end an exposure may take more, since a pool's worker needs one for each task.
    static constexpr double kShortPause = 0.05, kShareOfShortPauses = 0.05;
    // An exposed guest may borrow this share of its time, up to a limit. Its later checkpoints repay that.
    static constexpr double kLoanShare = 0.1, kMostLoan = 2;
    // Calls that come more often than this are a burst, for which one checkpoint at the end is enough.
    static constexpr double kBurstGap = 0.2, kBurstLoan = 0.03;

    explicit PauseBudget(double now) : since_(now), last_(now) {}

    [[nodiscard]] double since() const { return since_; }
    [[nodiscard]] double credit(double now) const { return kShare * (now - since_) - spent_; }

    [[nodiscard]] double allowance(CheckpointPurpose purpose, double now, const PausePool& pool) const {
        if (purpose == CheckpointPurpose::periodic) return credit(now);
        if (purpose == CheckpointPurpose::before_call && now - last_ < kBurstGap)
            return now - since_ < kBurstGap ? 0 : credit(now) + kBurstLoan;
        return credit(now) + pool.left() + std::min(kLoanShare * (now - since_), kMostLoan);
    }

    void charge(CheckpointPurpose purpose, double pause, double now, PausePool& pool) {
        bool uses_pool = purpose != CheckpointPurpose::periodic;
        bool is_short = purpose == CheckpointPurpose::exposed && pause < kShortPause;
        double cost = is_short ? pause * kShare / kShareOfShortPauses : pause;
        if (purpose != CheckpointPurpose::forced)
            spent_ += cost - (uses_pool ? pool.take(cost - std::max(credit(now), 0.0)) : 0);
        paused_ += pause;
        last_ = now;
    }

    // Whether the guest has spent most of its stay in checkpoints.
    [[nodiscard]] bool is_mostly_paused(double now) const { return paused_ > 1 && paused_ > (now - since_) / 2; }

private:
    double since_, last_;
    double spent_ = 0, paused_ = 0;
};

}  // namespace omx
