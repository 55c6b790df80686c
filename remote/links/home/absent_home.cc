#include "remote/links/home/absent_home.h"

#include <utility>

namespace omx {

void AbsentHome::on_silence() {
    returned_ = INT64_MAX;
    set_suspended(true);
}

void AbsentHome::on_return(int64_t now) {
    returned_ = now;
    if (is_suspended_) hooks_.ask_clock();
}

// Home's CLOCK_MONOTONIC stands still while it sleeps, and a time namespace cannot be set again. So the guests leave
// before they have seen a time that lies in home's future. One that cannot leave goes on in the end.
void AbsentHome::on_clock(int64_t asked, std::chrono::nanoseconds lead) {
    if (asked < returned_ || give_up_.is_set()) return;
    if (lead <= tolerance_ || std::exchange(has_expelled_, true)) return set_suspended(false);
    give_up_.ring_in(tolerance_);
    hooks_.expel();
}

void AbsentHome::set_suspended(bool suspends) {
    if (!suspends && returned_ == INT64_MAX) return;
    if (std::exchange(is_suspended_, suspends) != suspends) hooks_.suspend(suspends);
}

}  // namespace omx
