// Chooses the supervisor for a new program, and so its node. It owns the timers for the node's load and for programs
// that start at home. It may call the services and the other core components.
#pragma once
#include "protocol/event/alarm.h"
#include "supervisor/links/group/group_messages.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

// Where a balanced task is to run.
struct Destination {
    enum class Kind : uint8_t { home, node, undecided };
    Kind kind = Kind::home;
    SupervisorId supervisor = kLeader;
};

struct ExecPlacementDeps {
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
};

class ExecPlacement : ExecPlacementDeps, DeputyNames {
public:
    struct Hooks {
        // Whether a balanced guest's new program stays on this node.
        std::function<bool(Process&)> keeps_guest;
        // Only in the leader. An undecided process stays stopped until `hand_over` is called again.
        std::function<Destination(Process&)> choose;
    };

    ExecPlacement(const ExecPlacementDeps& deps, Hooks hooks) : ExecPlacementDeps(deps), hooks_(std::move(hooks)) {}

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

    Hooks hooks_;

    Alarm load_look_{loop_, [this] { watch_load(); }};
    Alarm started_look_{loop_, [this] { send_started(); }};
};

}  // namespace omx
