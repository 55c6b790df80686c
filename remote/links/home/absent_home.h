// Decides what guests do while their home is silent, and after it has slept (docs/internals/rejoin.md). It owns whether
// they are suspended for that.
#pragma once
#include <functional>

#include "protocol/event/alarm.h"

namespace omx {

class AbsentHome {
public:
    struct Hooks {
        std::function<void(bool)> suspend;
        std::function<void()> ask_clock;
        std::function<void()> expel;
    };
    // `tolerance` is how far the guests' CLOCK_MONOTONIC may be ahead of home's.
    AbsentHome(Loop& loop, std::chrono::nanoseconds tolerance, Hooks hooks)
        : tolerance_(tolerance), hooks_(std::move(hooks)), give_up_(loop, [this] { set_suspended(false); }) {}

    void on_silence();
    // `now` and `asked` are by the same clock.
    void on_return(int64_t now);
    void on_clock(int64_t asked, std::chrono::nanoseconds lead);

private:
    void set_suspended(bool);

    std::chrono::nanoseconds tolerance_;
    Hooks hooks_;
    bool is_suspended_ = false, has_expelled_ = false;
    int64_t returned_ = 0;
    Alarm give_up_;
};

}  // namespace omx
