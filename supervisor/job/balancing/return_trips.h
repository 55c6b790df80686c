// Sends a process back to its node after it has come home to share a named semaphore (docs/internals/remote-memory.md),
// and recalls it if that does not pay. It owns the list of those processes, and may call every component.
#pragma once
#include <map>

#include "protocol/event/alarm.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

struct ReturnTripsDeps {
    const JobSetup& setup_;
    Loop& loop_;
    Link& link_;
    const JobStats& stats_;
    ProcessTable& table_;
    ProcQueries& queries_;
    OutgoingMigration& outgoing_;
    GroupRole& role_;
    MoveOrders& orders_;
};

class ReturnTrips : ReturnTripsDeps, DeputyNames {
public:
    explicit ReturnTrips(const ReturnTripsDeps& deps) : ReturnTripsDeps(deps), next_poll_(loop_, [this] { poll(); }) {}

    void join(MigrationRegistry&);
    // The child would have begun on the node if its parent had stayed there.
    void on_fork_at_home(HomePid parent, const Process& child);

private:
    struct Sample {
        uint64_t calls = 0;
        uint64_t accesses = 0;  // To remote memory, by all guests of this supervisor.
        double user_s = 0;
    };
    struct Trip {
        float cpu_before_s = 0;  // At its arrival, or at the last attempt.
        int attempts = 0;
        bool is_sent = false;  // From here, and not by a user.
        bool awaits_sample = false;
        std::optional<Sample> sample;
    };
    void await_work(HomePid);
    void poll();
    [[nodiscard]] bool is_cancelled(const Process*) const;
    [[nodiscard]] bool may_leave_now(HomePid) const;
    void send_if_due(Process&);
    void sample_if_due(const Process&);
    void on_sample(HomePid, const std::optional<std::string>& stat);

    std::map<HomePid, Trip> trips_;
    Alarm next_poll_;
};

}  // namespace omx
