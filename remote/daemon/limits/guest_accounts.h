// Keeps a node's guests within its limits (docs/admin/memory.md). It owns their cgroups and counts, samples their
// memory, and tells a job's worker when that has to give some up.
#pragma once
#include <functional>

#include "protocol/event/alarm.h"
#include "remote/daemon/limits/autogroup_shares.h"
#include "remote/daemon/limits/guest_cgroups.h"
#include "remote/daemon/limits/guest_throttle.h"
#include "remote/daemon/limits/job_meter.h"
#include "remote/daemon/limits/other_nodes.h"

namespace omx {

class GuestAccounts {
public:
    struct Settings {
        MemoryLimits memory;
        std::optional<unsigned> max_processes, job_processes;
        bool lowers_weight = true, uses_cgroups = true;
    };
    // Returns false if the verdict could not be sent.
    using Tell = std::function<bool(pid_t session, MemoryVerdict)>;

    GuestAccounts(Loop& loop, Tell tell)
        : loop_(loop), tell_(std::move(tell)), next_sample_(loop, [this] { sample(); }) {}
    // Before the daemon has sessions.
    Status start(const Settings&);
    // The new limits hold for running jobs too.
    void reconfigure(const Settings&);
    void set_closed(bool is_closed) { board_.set_closed(is_closed); }
    void yield_to_owner(float cpus, float owners_load);

    // In this order: before a session is forked, in the session, and in the daemon. `session` is -1 if the fork failed.
    size_t prepare_session() { return board_.take_slot(); }
    [[nodiscard]] TaskQuota enter_session(size_t slot);
    void add_session(pid_t session, size_t slot);
    void begin_job(pid_t session, std::string name);
    void remove_session(pid_t session);

    // Sessions that are made from now on are in this user's share of the CPU time. An earlier one may not suit.
    void expect_user(std::string user) { shares_.expect(std::move(user)); }
    [[nodiscard]] bool suits_expected_user(pid_t session) const { return shares_.suits_expected(session); }
    void give_to_expected_user(pid_t session, int guest_nice);

    // Fails with the reason if a new job would be beyond a limit at once.
    [[nodiscard]] Status has_room() const;
    [[nodiscard]] MemoryStatus memory_for_guests() const;

private:
    struct Account {
        size_t slot = 0;
        std::string job;  // Its name for the log. Empty: it has none yet.
        JobMeter meter;
        bool is_shrinking = false;
        uint64_t ceiling = kUnlimited, oom_kills = 0;
        std::optional<double> told;  // When its worker was last told of an excess.
    };
    void sample();
    void enforce(pid_t session, const MemoryLimiter::Job&, double now);

    Loop& loop_;
    Tell tell_;
    MemoryLimits limits_;
    std::optional<uint64_t> tasks_left_;  // By the cgroups around the node, at its start.
    std::unique_ptr<GuestCgroups> cgroups_;
    std::optional<GuestThrottle> throttle_;
    OtherNodes other_nodes_;
    UserShares shares_;
    std::optional<AutogroupShares> autogroups_;  // In place of a CPU cgroup.
    bool lowers_weight_ = true;
    TaskBoard board_;
    MemoryLimiter limiter_{{}};
    std::map<pid_t, Account> accounts_;
    Alarm next_sample_;
};

}  // namespace omx
