// Warns of guests that have much to lose and stay exposed, and remembers for the balancer which were mostly exposed. It
// owns an ExposureHistory for each process that has been a guest. It may call the services.
#pragma once
#include <unordered_map>

#include "protocol/event/alarm.h"
#include "supervisor/base/options/components.h"
#include "supervisor/links/group/supervisor_group.h"
#include "supervisor/migration/to_checkpoint/exposure_history.h"

namespace omx {

struct ExposureWatchDeps {
    const JobSetup& setup_;
    Loop& loop_;
    SupervisorGroup& group_;
    ProcessTable& table_;
    JobReport& report_;
    GuestActivity& activity_;
    ProcQueries& queries_;
    Protections& protections_;
};

class ExposureWatch : ExposureWatchDeps {
public:
    ExposureWatch(const ExposureWatchDeps& deps, ExposureThresholds thresholds)
        : ExposureWatchDeps(deps), thresholds_(thresholds), timer_(loop_, [this] { sample(); }) {}

    void join(MigrationRegistry&);
    // It goes on by itself for as long as there are guests.
    void wake();
    // The leader limits the warnings of the whole job.
    void on_warning(const ExposureWarning&);
    [[nodiscard]] bool was_mostly_exposed(HomePid) const;

private:
    void sample();
    void on_cpu_time(HomePid, double seconds);

    ExposureThresholds thresholds_;
    std::unordered_map<HomePid, ExposureHistory> histories_;
    WarningLimit limit_;
    Alarm timer_;
};

}  // namespace omx
