// Tells the node when a deputy's priority or CPU affinity changes. It owns the timer that polls them.
#pragma once
#include <functional>

#include "supervisor/process/records/deputies.h"

namespace omx {

struct SchedulingSyncDeps {
    Loop& loop_;
    Link& link_;
    KeptFiles& kept_;
    ProcessTable& table_;
    NodeSession& session_;
    OldCopies& old_copies_;
};

class SchedulingSync : SchedulingSyncDeps, DeputyNames {
public:
    struct Hooks {
        std::function<void(const Process&)> ask_what_is_mapped;
    };

    SchedulingSync(const SchedulingSyncDeps& deps, Hooks hooks) : SchedulingSyncDeps(deps), hooks_(std::move(hooks)) {}

    void join(MigrationRegistry&);
    void follow_scheduling(Thread& caller, const HomeCall&);

private:
    void tell_scheduling(Thread&);
    void look_at_scheduling();
    Hooks hooks_;

    Alarm scheduling_look_{loop_, [this] { look_at_scheduling(); }};
};

}  // namespace omx
