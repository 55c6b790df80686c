// Chooses the supervisor for a new program, and so its node. It owns the timers for the node's load and for programs
// that start at home. It may call the services and the other core components.
#pragma once
#include "protocol/event/alarm.h"
#include "supervisor/links/group/group_messages.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

class Detacher;
class Handovers;
struct JobSetup;
class NodeSession;
class OutgoingMigration;
class ProcessTable;
class ProgramStart;
class SupervisorGroup;

// Where a balanced task is to run.
struct Destination {
    enum class Kind : uint8_t { home, node, undecided };
    Kind kind = Kind::home;
    SupervisorId supervisor = kLeader;
};

class ExecPlacement {
public:
    using Process = DeputyProcess;
    struct Hooks {
        // Whether a balanced guest's new program stays on this node.
        std::function<bool(Process&)> keeps_guest;
        // Only in the leader. An undecided process stays stopped until `hand_over` is called again.
        std::function<Destination(Process&)> choose;
    };

    ExecPlacement(JobSetup& setup, Loop& loop, Link& link, SupervisorGroup& group, ProcessTable& table,
                  NodeSession& session, ProgramStart& programs, Handovers& handovers, Detacher& detacher,
                  OutgoingMigration& outgoing, Hooks hooks)
        : setup_(setup),
          loop_(loop),
          link_(link),
          group_(group),
          table_(table),
          session_(session),
          programs_(programs),
          handovers_(handovers),
          detacher_(detacher),
          outgoing_(outgoing),
          hooks_(std::move(hooks)) {}

    // For a node that --on lists. The balancer knows the load of others.
    void watch_load();
    // At the exec. If not, `hand_over` follows when the process has no guest any more.
    bool starts_here(Process&, bool was_away);
    void hand_over(Process&);
    void begin_arrived(Process&, Purpose::Kind);
    // For a new program. True if the node's CPU shows features that home's lacks; the process is sent there later.
    bool starts_at_home();

private:
    void place_balanced(Process&);
    void start_here(Process&);
    void begin_at_home(Process&);
    SupervisorId choose_listed();
    void send_started();

    JobSetup& setup_;
    Loop& loop_;
    Link& link_;
    SupervisorGroup& group_;
    ProcessTable& table_;
    NodeSession& session_;
    ProgramStart& programs_;
    Handovers& handovers_;
    Detacher& detacher_;
    OutgoingMigration& outgoing_;
    Hooks hooks_;

    Alarm load_look_{loop_, [this] { watch_load(); }};
    Alarm started_look_{loop_, [this] { send_started(); }};
};

}  // namespace omx
