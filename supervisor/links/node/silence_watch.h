// Finds out within seconds that a node does not answer, which takes TCP minutes (docs/internals/rejoin.md). It never
// gives the link up. It owns the probes and their timer, and costs nothing while nobody wants to know.
#pragma once
#include <chrono>
#include <functional>

#include "protocol/event/alarm.h"
#include "protocol/transport/link.h"

namespace omx {

class SilenceWatch {
public:
    // `none` stops the timer. While it is `latent` the timer runs, but nothing is sent.
    enum class Interest : uint8_t { none, latent, occasional, urgent };
    struct Hooks {
        std::function<Interest()> interest;
        std::function<bool()> is_broken;
        // Called at each step for as long as the silence lasts. The argument is a lower bound of its length.
        std::function<void(std::chrono::milliseconds)> on_silence;
        std::function<void()> on_end_of_silence;
    };
    static constexpr std::chrono::milliseconds kStep{250}, kIdleStep{2000};
    // The time for which a probe may go unanswered, if TCP has not delivered it and if it has.
    static constexpr std::chrono::milliseconds kUndelivered{1000}, kDelivered{3000};

    SilenceWatch(Loop& loop, Link& link, Hooks hooks)
        : link_(link), hooks_(std::move(hooks)), next_(loop, [this] { step(); }) {}

    // The link leads to a new node, or to none.
    void reset();
    void on_reconnection();
    // Something has been sent that the node should answer soon.
    void expect_answer();
    // The interest may have risen.
    void stay_alert() {
        if (step_ == std::chrono::milliseconds() && hooks_.interest() != Interest::none) step_in(kIdleStep);
    }
    [[nodiscard]] bool is_silent() const { return is_silent_ && !has_heard(); }
    // The answer to a probe shows that the node has all that was sent before it.
    void ask_for_receipt();
    [[nodiscard]] bool awaits_receipt() const { return answers_ < receipt_; }
    // Returns false if no probe is unanswered.
    bool on_answer();
    // Only the timer and tests call this.
    void step();

private:
    [[nodiscard]] bool has_heard() const { return link_.counters().bytes_in != bytes_heard_; }
    void probe();
    void step_in(std::chrono::milliseconds);

    Link& link_;
    Hooks hooks_;
    Alarm next_;
    // Steps are added up instead of reading a clock, so that a supervisor that could not run blames no node.
    std::chrono::milliseconds step_{}, quiet_{}, unanswered_{};
    uint64_t bytes_heard_ = 0, probes_ = 0, answers_ = 0, receipt_ = 0;
    bool is_silent_ = false;
};

}  // namespace omx
