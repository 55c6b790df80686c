// The guests that their node wants to leave. The balancer finds a place for a balanced one, and any other goes home if
// it fits there. It owns the list of those guests, and may call every component.
#pragma once
#include <map>

#include "supervisor/process/records/deputies.h"

namespace omx {

class Evictions {
public:
    Evictions(Loop& loop, ProcessTable& table, JobReport& report)
        : table_(table), report_(report), next_look_(loop, [this] { look(); }) {}

    void on_evict(const EvictFrame&);
    // The node is ending, so the request never lapses.
    void add_for_good(const DeputyProcess&, uint64_t bytes, const std::string& reason);
    [[nodiscard]] bool has(const DeputyProcess&) const;

private:
    using Clock = std::chrono::steady_clock;
    struct Request {
        uint32_t moves = 0;  // The request is for the node that the process was on after so many.
        uint64_t bytes = 0;
        std::string reason;
        Clock::time_point since, lapses, next_try;
        bool is_announced = false;
    };
    void add(const DeputyProcess&, uint64_t bytes, const std::string& reason, Clock::time_point lapses);
    void look();
    void try_home(DeputyProcess&, Request&);

    ProcessTable& table_;
    JobReport& report_;

    std::map<HomePid, Request> requests_;
    Alarm next_look_;
};

}  // namespace omx
