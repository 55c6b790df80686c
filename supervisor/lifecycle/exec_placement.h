// Chooses the node for a new program in a job with several nodes, and hands the process to that node's supervisor. It
// owns the timers for the node's load and for programs that start at home. It may call the services and the other core
// components.
#pragma once
#include "supervisor/process/deputies.h"

namespace omx {

class DeputyInjector;
class Detacher;
class JobReport;
struct JobSetup;
class NodeSession;
class OutgoingMigration;
class ProcessTable;
class ProgramStart;
class Residents;
class Termination;

class ExecPlacement {
public:
    using Thread = DeputyThread;
    using Process = DeputyProcess;

    ExecPlacement(JobSetup& setup, Loop& loop, Link& link, Residents& residents, ProcessTable& table,
                  DeputyInjector& injector, JobReport& report, NodeSession& session, ProgramStart& programs,
                  Termination& termination, Detacher& detacher, OutgoingMigration& outgoing)
        : setup_(setup),
          loop_(loop),
          link_(link),
          residents_(residents),
          table_(table),
          injector_(injector),
          report_(report),
          session_(session),
          programs_(programs),
          termination_(termination),
          detacher_(detacher),
          outgoing_(outgoing) {}

    void meet_colleagues();
    bool goes_on();
    size_t node_for_next();
    void hand_over(Process&);
    void begin_arrived(Process&, int status);
    // For a new program. True if the node's CPU shows features that home's lacks; the process is sent there later.
    bool starts_at_home();

private:
    void send_started();
    void ask_for_load();
    Result<bool> park(HomeTid, HomePid for_whom);
    void take_over(const NewProgram&);

    JobSetup& setup_;
    Loop& loop_;
    Link& link_;
    Residents& residents_;
    ProcessTable& table_;
    DeputyInjector& injector_;
    JobReport& report_;
    NodeSession& session_;
    ProgramStart& programs_;
    Termination& termination_;
    Detacher& detacher_;
    OutgoingMigration& outgoing_;

    Alarm load_look_{loop_, [this] { ask_for_load(); }};
    Alarm started_look_{loop_, [this] { send_started(); }};
};

}  // namespace omx
