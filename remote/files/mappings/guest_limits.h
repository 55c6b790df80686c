// Carries out the daemon's verdicts on a job's memory: it suspends the guests, asks home to take some away, and ends
// one as the last resort. It owns the times of a shortage. It may call the services and the other core components.
#pragma once
#include "policy/memory/memory_limiter.h"
#include "remote/process/records/guest.h"

namespace omx {

struct GuestLimitsDeps {
    const WorkerSetup& setup_;
    Link& link_;
    Guests& guests_;
    SignalDelivery& signals_;
    Restorer& restorer_;
};

class GuestLimits : GuestLimitsDeps {
public:
    explicit GuestLimits(const GuestLimitsDeps& deps) : GuestLimitsDeps(deps) {}

    // The daemon repeats a verdict several times a second while there is an excess.
    void on_verdict(MemoryVerdict);
    void suspend_for_home(bool suspends) { waits_for_home_ = suspends, suspend_guests(); }

private:
    using Clock = std::chrono::steady_clock;

    bool refuse_arrivals(std::string_view reason);
    void suspend_guests();
    void evict(const MemoryVerdict&);

    bool is_over_ = false, waits_for_home_ = false;
    std::optional<Clock::time_point> waits_since_;  // For a guest to leave.
    Clock::time_point next_request_;
    std::set<HomePid> asked_;
};

// What a move would take along, apart from shared memory.
uint64_t anonymous_bytes(const GuestProcess&);

}  // namespace omx
