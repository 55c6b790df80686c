// Owns the requests of commands that wait for a migration or a detach, with the progress of each. It calls no other
// component.
#pragma once
#include <algorithm>
#include <vector>

#include "supervisor/links/control/control.h"

namespace omx {

class MigrationRequests {
public:
    void tell_how_far(HomePid, uint64_t bytes, std::chrono::nanoseconds stood_still);
    std::vector<Asker>& requests() { return askers_; }
    bool is_requested(HomePid pid, Wish wish) const {
        return std::ranges::any_of(askers_, [&](auto& a) { return a.pid == pid && a.wish == wish; });
    }
    // The request of a supervisor that takes the process over, or null.
    Asker* next_tracer_of(HomePid pid) {
        auto found = std::ranges::find_if(
            askers_, [&](auto& a) { return a.pid == pid && a.wish == Wish::detach && !a.place.empty(); });
        return found == askers_.end() ? nullptr : &*found;
    }
    // The first outcome counts.
    void end_relay(HomePid pid, const MovedFrame& outcome) {
        for (auto& a : askers_)
            if (a.pid == pid && a.wish == Wish::next_node && !a.outcome) a.outcome = outcome;
    }

private:
    std::vector<Asker> askers_;
};

}  // namespace omx
