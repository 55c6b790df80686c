// Counts a process's events, reports to the test when one of its points is reached, and holds a thread as the test
// says. tests/README.md describes hold points.
#pragma once
#include <chrono>
#include <set>
#include <string>
#include <vector>

#include "protocol/recorder/flight_recorder.h"
#include "tests/holds/held_thread.h"
#include "tests/holds/test_channel.h"

namespace omx {

class HoldPoints {
public:
    void on_event(const FlightEntry&);
    // A result of waiting for any thread, which the tracer has not seen yet. True if it is withheld.
    bool withholds(const WaitResult&);
    // Ends the hold if its phase has been reached or its patience is over.
    void release_if_due();
    // Shortens a loop's time-out to the end of the patience.
    [[nodiscard]] int64_t limit_wait(int64_t timeout_us) const;
    HeldThread& thread() { return thread_; }

private:
    using Clock = std::chrono::steady_clock;
    struct Point {
        std::string name;
        long remaining = 0;
        std::string patterns;
    };

    void count(const FlightEntry&, std::string_view label);
    void report(const std::string& message, const FlightEntry&);
    void follow_ordering(const FlightEntry&);

    TestChannel channel_;
    HeldThread thread_;
    std::vector<Point> points_;
    bool has_greeted_ = false;

    std::string until_;
    std::chrono::milliseconds patience_{};
    Clock::time_point deadline_;
    std::string release_reason_;
    std::set<pid_t> senders_;  // Threads whose reply waits for a signal to arrive.
};

// Those of this process.
HoldPoints& hold_points();

}  // namespace omx
