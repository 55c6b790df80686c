// Tells the user of a job with --save-to early, and once, what would keep it from being saved
// (docs/internals/saving.md#checks). It owns the times of the checks, the checker's socket and what has been said. It
// may call the services.
#pragma once
#include <set>

#include "protocol/event/alarm.h"
#include "supervisor/base/options/components.h"
#include "supervisor/saving/freeze/freeze_requests.h"

namespace omx {

struct SaveChecksDeps {
    const JobSetup& setup_;
    Loop& loop_;
    SupervisorGroup& group_;
    ProcessTable& table_;
    JobReport& report_;
    ProcQueries& queries_;
};

class SaveChecks : SaveChecksDeps {
public:
    explicit SaveChecks(const SaveChecksDeps&);
    ~SaveChecks() { stop(); }
    SaveChecks(const SaveChecks&) = delete;
    SaveChecks& operator=(const SaveChecks&) = delete;

    // Only their nodes know whether guests have locked memory.
    void check_guests();
    void on_obstacle(const std::string& reason);
    // Says so unless it has told of that obstacle already.
    void on_failed_save(const std::string& reason);
    void forget_obstacles() { told_.clear(); }
    // There are no further checks.
    void stop();

private:
    void schedule();
    void check();
    void hear_checker();
    void say_once(std::string_view state, const std::string& reason);

    StandardStreams streams_{};
    std::chrono::seconds pause_{1};
    Alarm timer_;
    UniqueFd checker_;
    std::set<std::string> told_;
    bool is_stopped_ = false;
};

// Starts a saver, and returns the socket on which that reports. The saver keeps `more` open.
Result<UniqueFd> spawn_saver(const JobSetup&, SaverOrder::Task, const StandardStreams& = {},
                             std::array<int, 2> more = {-1, -1});

}  // namespace omx
