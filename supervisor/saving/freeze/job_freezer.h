// Holds this supervisor's processes still for `omxsup save` (docs/internals/saving.md#the-cut). It owns the saver's
// connection, the stops of the frozen threads, and which guests it has called home. It may call the services and the
// core components.
#pragma once
#include <set>

#include "protocol/event/alarm.h"
#include "supervisor/base/options/components.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/links/control/job_status.h"
#include "supervisor/saving/freeze/process_dump.h"

namespace omx {

struct JobFreezerDeps {
    const JobSetup& setup_;
    Loop& loop_;
    Control& control_;
    SupervisorGroup& group_;
    ProcessTable& table_;
    DeputyInjector& injector_;
    JobReport& report_;
    OutgoingMigration& outgoing_;
    AutomaticSaves& automatic_;
};

class JobFreezer : JobFreezerDeps {
public:
    struct Hooks {
        std::function<QueueStanding(HomePid)> queue_standing_of;
        std::function<void()> end_supervisor;
    };

    JobFreezer(const JobFreezerDeps& deps, Hooks hooks)
        : JobFreezerDeps(deps),
          hooks_(std::move(hooks)),
          streams_(setup_.founds_job ? standard_streams_of(setup_.identity.pid) : StandardStreams()),
          next_look_(loop_, [] {}) {}

    // Returns false if the request is none of its own.
    bool answers(uint64_t client, const AskFrame&);
    // Returns true if the thread stays stopped.
    bool on_event_stop(DeputyThread&, int status);
    // In each turn of the loop. Returns true if it needs another at once.
    bool tend();

private:
    // Empty if it has got that far, and otherwise what is waited for.
    using Wait = Result<std::string>;
    Wait advance();
    Wait gather(DeputyProcess&);
    Wait freeze(DeputyProcess&);
    bool waits_to_begin(const DeputyProcess&) const;
    Status dump(HomePid);
    void release();
    bool send_back();

    Hooks hooks_;

    uint64_t client_ = 0;
    FreezeTerms terms_;
    JobRequest step_ = JobRequest::none;  // It has not been answered yet.
    bool is_freezing_ = false;
    ThreadStops stops_;
    std::set<HomePid> pinned_;    // They were wanted at home before the save.
    std::set<HomePid> recalled_;  // They go back to the node after it.
    std::set<HomePid> opened_;    // They have been made dumpable.
    StandardStreams streams_;
    Alarm next_look_;  // It only wakes the loop.
};

}  // namespace omx
