// The signals that home has sent to a guest, and whose arrival its node has not confirmed yet.
#pragma once
#include "protocol/base/masks.h"

namespace omx {

class SignalsInFlight {
public:
    void add(int signal) {
        kinds_ = (count_ ? kinds_ : 0) | bit(signal);
        count_++;
    }
    void confirm_one() { count_--; }
    [[nodiscard]] unsigned count() const { return count_; }
    [[nodiscard]] bool are_all_in(uint64_t mask) const { return !(kinds_ & ~mask); }

private:
    unsigned count_ = 0;
    uint64_t kinds_ = 0;  // Of all signals since none was in flight.
};

}  // namespace omx
