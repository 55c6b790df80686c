// Makes a new guest yield to the node's own users. It owns the guests whose autogroup is yet to be lowered.
#pragma once
#include <deque>

#include "protocol/base/types.h"
#include "protocol/event/alarm.h"

namespace omx {

class GuestPriority {
public:
    GuestPriority(Loop& loop, int nice) : nice_(nice), retry_(loop, [this] { lower_waiting(); }) {}

    // Nice values count only within an autogroup (sched(7)), so the guest has one of its own, which its children join.
    void lower_autogroup(HomePid);

private:
    void lower_waiting();

    int nice_;
    std::deque<HomePid> waiting_;
    Alarm retry_;
};

}  // namespace omx
