#include "protocol/event/spin.h"

#include <sched.h>

#include <cstdlib>

namespace omx {

namespace {
std::chrono::microseconds budget_or(std::chrono::microseconds normal) {
    const char* wish = getenv("OMXSUP_SPIN_US");
    return wish ? std::chrono::microseconds(strtoul(wish, nullptr, 10)) : normal;
}
}  // namespace

Spinner::Spinner(std::chrono::microseconds budget)
    : budget_(budget_or(budget)),
      cpus_(sysconf(_SC_NPROCESSORS_ONLN)) {}

bool Spinner::worth_it() {
    if (budget_.count() == 0 || failures_ >= kFailuresToStop) return false;
    auto now = Clock::now();
    if (!pause_.over(now)) return false;
    if (now - load_looked_at_ > kLookAtLoad) {
        load_looked_at_ = now;
        if (machine_is_loaded()) {
            pause_.at_least(now, kHoldOffLoaded);
            return false;
        }
    }
    return true;
}

void Spinner::yield_once() { sched_yield(); }

// At the moment of looking we are one of those that run, and we have just woken the other end of the link; one more is not a
// load yet.
bool Spinner::machine_is_loaded() { return load_.runnable() > static_cast<unsigned long>(cpus_) + 1; }

void Spinner::slept(std::chrono::nanoseconds time) {
    if (time < budget_) failures_ = 0;
}

}  // namespace omx
