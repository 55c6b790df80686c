// Tells the node when a deputy's priority or CPU affinity changes. It owns the timer that polls them.
#pragma once
#include <functional>

#include "supervisor/process/records/deputies.h"

namespace omx {

class KeptFiles;
class MigrationRegistry;
class NodeSession;
class OldCopies;
class ProcessTable;

class SchedulingSync {
public:
    using Thread = DeputyThread;
    using Process = DeputyProcess;
    struct Hooks {
        std::function<void(const Process&)> ask_what_is_mapped;
    };

    SchedulingSync(Loop& loop, Link& link, KeptFiles& kept, ProcessTable& table, NodeSession& session,
                   OldCopies& old_copies, Hooks hooks)
        : loop_(loop),
          link_(link),
          kept_(kept),
          table_(table),
          session_(session),
          old_copies_(old_copies),
          hooks_(std::move(hooks)) {}

    void join(MigrationRegistry&);
    void follow_scheduling(Thread& caller, const HomeCall&);

private:
    void tell_scheduling(Thread&);
    void look_at_scheduling();
    Loop& loop_;
    Link& link_;
    KeptFiles& kept_;
    ProcessTable& table_;
    NodeSession& session_;
    OldCopies& old_copies_;
    Hooks hooks_;

    Alarm scheduling_look_{loop_, [this] { look_at_scheduling(); }};
};

}  // namespace omx
