#include "protocol/event/alarm.h"
#include <algorithm>
#include <sys/timerfd.h>
#include <unistd.h>

namespace omx {

using namespace std::chrono;

bool Alarm::ring_in(nanoseconds time) {
    if (!timer_) {
        UniqueFd timer(timerfd_create(CLOCK_MONOTONIC, TFD_NONBLOCK | TFD_CLOEXEC));
        if (!timer) return false;
        timer_.watch(std::move(timer), [this] { rings(); });
    }
    time = std::max(time, nanoseconds(1));             // 0 would switch it off
    itimerspec when{{}, {time / seconds(1), (time % seconds(1)).count()}};
    set_ = timerfd_settime(timer_.get(), 0, &when, nullptr) == 0;
    return set_;
}

void Alarm::rings() {
    uint64_t times;
    if (read(timer_.get(), &times, sizeof times) < 0) return;      // it has been set anew meanwhile
    set_ = false;
    handler_();
}

}  // namespace omx
