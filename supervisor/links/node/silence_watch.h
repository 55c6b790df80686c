// Finds out within seconds that a node does not answer, which takes TCP minutes (docs/internals/rejoin.md). It never
// gives the link up. It owns the probes and their timer.
#pragma once
#include <chrono>
#include <functional>

#include "protocol/event/alarm.h"
#include "protocol/transport/link.h"

namespace omx {

class SilenceWatch {
public:
    // `none` stops the timer.
    enum class Interest : uint8_t { none, occasional, urgent };
    struct Hooks {
        std::function<Interest()> interest;
        std::function<bool()> is_broken;
        // Called at each step for as long as the silence lasts. The argument is a lower bound of its length.
        std::function<void(std::chrono::milliseconds)> on_silence;
        std::function<void()> on_end_of_silence;
    };
    static constexpr std::chrono::milliseconds kStep{250}, kIdleStep{1000};
    // The time for which a probe may go unanswered, if TCP has not delivered it and if it has.
    static constexpr std::chrono::milliseconds kUndelivered{1000}, kDelivered{3000};

    SilenceWatch(Loop& loop, Link& link, Hooks hooks)
        : link_(link), hooks_(std::move(hooks)), next_(loop, [this] { step(); }) {}

    // The link leads to a new node, or to none.
    void reset();
    void on_reconnection();
    // Something has been sent that the node should answer soon.
    void expect_answer();
    // Sends a ping, which the node answers at once.
    void probe();
    [[nodiscard]] bool is_silent() const { return is_silent_ && !has_heard(); }
    // For how long nothing has come from the node. It can be short by kIdleStep.
    [[nodiscard]] std::chrono::milliseconds length() const {
        return has_heard() ? std::chrono::milliseconds() : quiet_;
    }
    [[nodiscard]] bool has_unread_answer() const;
    // Whether the other end of the connection has acknowledged all that was sent, or is doing so.
    [[nodiscard]] bool is_connection_alive() const;
    // The answer to a probe shows that the node has all that was sent before it.
    void ask_for_receipt();
    [[nodiscard]] bool awaits_receipt() const { return answers_ < receipt_; }
    // Returns false if no probe is unanswered.
    bool on_answer();
    // Only the timer and tests call this.
    void step();

private:
    [[nodiscard]] bool has_heard() const { return link_.counters().bytes_in != bytes_heard_; }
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
