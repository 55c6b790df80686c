// Routes the ptrace stops of the job's threads to the component that waits for them. It owns no state.
// It may call the services and the other core components.
#pragma once
#include <optional>

#include "supervisor/process/records/deputies.h"

namespace omx {

class DeferredWork;
class DeputyInjector;
class Detacher;
class Handovers;
class IncomingMigration;
class JobReport;
class Lifecycle;
class NodeSession;
class OldCopies;
class OutgoingMigration;
class ProcessTable;
class ProgramStart;
class SignalRouter;
class SyscallServer;
class Termination;
class UsageWatch;

class DeputyStops {
public:
    using Thread = DeputyThread;
    struct Hooks {
        std::function<void(DeputyThread&)> on_thread_ending;
        // For a save. They return true if the thread stays stopped, or the signal is not to be delivered now.
        std::function<bool(DeputyThread&, int status)> freezes;
        std::function<bool(const DeputyThread&, const siginfo_t&)> holds_back;
    };

    DeputyStops(Link& link, ProcessTable& table, DeputyInjector& injector, JobReport& report, NodeSession& session,
                OldCopies& old_copies, SyscallServer& syscalls, SignalRouter& signals, Lifecycle& lifecycle,
                ProgramStart& programs, Detacher& detacher, Handovers& handovers, UsageWatch& usage,
                DeferredWork& deferred, OutgoingMigration& outgoing, IncomingMigration& incoming,
                Termination& termination, Hooks hooks)
        : link_(link),
          table_(table),
          injector_(injector),
          report_(report),
          session_(session),
          old_copies_(old_copies),
          syscalls_(syscalls),
          signals_(signals),
          lifecycle_(lifecycle),
          programs_(programs),
          detacher_(detacher),
          handovers_(handovers),
          usage_(usage),
          deferred_(deferred),
          outgoing_(outgoing),
          incoming_(incoming),
          termination_(termination),
          hooks_(std::move(hooks)) {}

    void on_stop(HomeTid, int status);
    void on_event_stop(HomeTid, int status);

private:
    void ask_to_stop_again(HomeTid, int status);
    bool finishes_its_call(Thread&);
    void take_back_clone(Thread&);
    void on_exit_event(HomeTid);
    void run_forced(Thread&);

    Link& link_;
    ProcessTable& table_;
    DeputyInjector& injector_;
    JobReport& report_;
    NodeSession& session_;
    OldCopies& old_copies_;
    SyscallServer& syscalls_;
    SignalRouter& signals_;
    Lifecycle& lifecycle_;
    ProgramStart& programs_;
    Detacher& detacher_;
    Handovers& handovers_;
    UsageWatch& usage_;
    DeferredWork& deferred_;
    OutgoingMigration& outgoing_;
    IncomingMigration& incoming_;
    Termination& termination_;
    Hooks hooks_;
};

}  // namespace omx
