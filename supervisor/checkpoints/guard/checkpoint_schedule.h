// When one guest's next checkpoint is due, and how long it may take. Times are seconds. It does no I/O.
#pragma once
#include <algorithm>
#include <cstdint>
#include <optional>

namespace omx {

enum class CheckpointPurpose : uint8_t {
    periodic,     // The guest is protected, and its checkpoint is old.
    before_call,  // The guest is about to be exposed.
    repeats,      // A rollback would repeat an effect.
    exposed,
    forced,  // By "always" or by a command.
};

class CheckpointSchedule {
public:
    static constexpr double kPeriod = 15;
    static constexpr double kQuiet = 0.02, kLongestQuiet = 5;  // For which an exposed guest's burst must be over.
    static constexpr double kShortestHold = 0.1, kShortestQuiet = 0.002;

    explicit CheckpointSchedule(double now) : since_(now), taken_(now), due_(now + kPeriod) {}

    // A checkpoint that has protected the guest only for a moment was wasted, so the next one waits longer.
    void on_exposed(double now) {
        bool was_wasted = has_paused_ && now - taken_ < std::max(10 * expected_, 0.1);
        quiet_ = was_wasted ? std::min(2 * quiet_, kLongestQuiet) : shortest_quiet();
        purpose_ = CheckpointPurpose::exposed;
        exposed_ = now;
        latest_ = now + std::max(1.0, quiet_);
        due_ = now + quiet_;
    }
    void on_effect(double now) { due_ = std::min(latest_, std::max(due_, now + std::min(quiet_, kQuiet))); }
    void on_reply(double now) { last_reply_ = now; }
    // A pool's worker waits in several calls for its next task, and a checkpoint between them would be wasted.
    [[nodiscard]] bool is_amid_calls(double now, bool is_in_call) const {
        constexpr double kLongestExchange = 0.05;
        return now < exposed_ + kLongestExchange && (is_in_call || now < last_reply_ + kShortestQuiet);
    }
    // The guest stays protected, but a checkpoint would make its rollback exact again.
    void on_repeat(double now, bool is_urgent) {
        using enum CheckpointPurpose;
        if (purpose_ == exposed || (purpose_ == repeats && !is_urgent)) return on_effect(now);
        if (!is_urgent && !is_cheap()) return;
        on_exposed(now);
        if (!is_urgent) purpose_ = repeats;
    }
    void on_file_effect(double now) { last_file_effect_ = now; }
    // A second run could not rename a file that was being written at the checkpoint, so that waits for a while.
    bool waits_for_file(double now, bool is_rewriting) {
        if (!is_rewriting && now > last_file_effect_ + kQuiet) return waits_since_.reset(), false;
        if (!waits_since_) waits_since_ = now;
        return now < *waits_since_ + (purpose_ == CheckpointPurpose::periodic ? kPeriod : 0.2);
    }
    // Signals merge while they are retained, so it is better to have one handled for good.
    void on_signal(double now) { advance(CheckpointPurpose::before_call, now + kQuiet); }
    void on_held_output(double now) {
        advance(CheckpointPurpose::forced, now + std::max(10 * expected_, kShortestHold));
    }
    void on_deferred_call(double now) { advance(CheckpointPurpose::forced, now); }

    // 0 stands for a guest that is idle or busy with something else.
    void on_declined(double now, double expected) {
        if (expected > 0) expected_ = expected;
        if (purpose_ == CheckpointPurpose::repeats && !is_cheap()) {
            purpose_ = CheckpointPurpose::periodic;
            due_ = taken_ + kPeriod;
        }
        if (expected <= 0) due_ = now + (purpose_ == CheckpointPurpose::periodic ? kPeriod : 5 * kQuiet);
    }
    void on_failed(double now, double pause) {
        paused_ += pause;
        backoff_ = std::clamp(2 * backoff_, 0.25, 60.0);
        retry_ = now + backoff_;
    }
    void on_taken(double now, double pause) {
        paused_ += pause;
        expected_ = pause;
        // The node knows better what the next one will take, and asking it costs little.
        asks_node_ = has_paused_ = true;
        purpose_ = CheckpointPurpose::periodic;
        taken_ = now;
        due_ = now + kPeriod;
        retry_ = backoff_ = 0;
        waits_since_.reset();
    }
    // What the last checkpoint has cost the guest while it ran beside its snapshot.
    void on_snapshot_cost(double cost) {
        paused_ += cost;
        expected_ += cost;
    }

    // For each checkpoint: whether it has followed the last one closely, with a signal in between.
    void count_storm(bool is_stormy) { storms_ = is_stormy ? storms_ + 1 : 0; }

    void on_changed_input(double now) {
        changed_inputs_ = now < last_changed_input_ + kLongestQuiet ? changed_inputs_ + 1 : 1;
        last_changed_input_ = now;
    }

    // A reader of a growing log is exposed again right after each checkpoint.
    [[nodiscard]] bool follows_changing_input(double now) const {
        return changed_inputs_ >= 3 && now < last_changed_input_ + kLongestQuiet;
    }
    // A handler's calls may need checkpoints faster than they can be taken, and then nothing else runs any more.
    [[nodiscard]] bool is_in_signal_storm() const { return storms_ >= 100; }
    [[nodiscard]] double due_at() const {
        return purpose_ == CheckpointPurpose::forced ? due_ : std::max(due_, retry_);
    }
    [[nodiscard]] CheckpointPurpose purpose() const { return purpose_; }
    [[nodiscard]] double expected_pause() const { return expected_; }
    [[nodiscard]] bool is_cheap() const { return expected_ < kShortPause; }
    [[nodiscard]] bool has_failed(double now) const { return now < retry_; }
    [[nodiscard]] bool is_newly_exposed(double now) const {
        return purpose_ == CheckpointPurpose::exposed && now < latest_;
    }
    // Of a periodic checkpoint: when the previous one was taken or declined.
    [[nodiscard]] double period_began() const { return due_ - kPeriod; }
    // When its stay began.
    [[nodiscard]] double since() const { return since_; }
    [[nodiscard]] bool is_mostly_paused(double now) const { return paused_ > 1 && paused_ > (now - since_) / 2; }

    [[nodiscard]] bool can_afford(CheckpointPurpose purpose, double credit) const {
        return allowance(purpose, credit) >= (asks_node_ ? std::min(expected_, 0.01) : expected_);
    }
    // The longest pause to ask the node for. Nothing if no checkpoint is affordable now.
    std::optional<double> take_turn(CheckpointPurpose purpose, double now, double credit) {
        if (has_failed(now) || !can_afford(purpose, credit)) return std::nullopt;
        asks_node_ = false;
        return allowance(purpose, credit);
    }

private:
    static constexpr double kShortPause = 0.05;

    // A guest that is still protected keeps enough to end an exposure.
    static double allowance(CheckpointPurpose purpose, double credit) {
        return purpose == CheckpointPurpose::exposed ? credit : credit / 2;
    }
    // A pool's worker is exposed for this time after each task, and a wasted checkpoint costs it little.
    [[nodiscard]] double shortest_quiet() const {
        return has_paused_ ? std::clamp(expected_ / 4, kShortestQuiet, kQuiet) : kQuiet;
    }
    void advance(CheckpointPurpose purpose, double due) {
        using enum CheckpointPurpose;
        if (purpose_ == periodic || purpose == forced) purpose_ = purpose;
        due_ = std::min(due_, due);
    }

    CheckpointPurpose purpose_ = CheckpointPurpose::periodic;
    double since_, paused_ = 0, exposed_ = -kPeriod, last_reply_ = -kPeriod;
    double taken_, due_, latest_ = 0, quiet_ = kQuiet;
    double expected_ = 0.003, retry_ = 0, backoff_ = 0;
    double last_file_effect_ = -kPeriod, last_changed_input_ = -kPeriod;
    std::optional<double> waits_since_;
    unsigned storms_ = 0, changed_inputs_ = 0;
    bool has_paused_ = false, asks_node_ = false;
};

}  // namespace omx
