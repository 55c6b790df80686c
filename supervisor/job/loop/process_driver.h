// Stands above the core. It feeds it the ptrace stops, takes the steps that components have left in a ProcessState, and
// begins what has been requested as soon as that is permitted. It owns no state, and no component refers to it.
#pragma once
#include "supervisor/process/records/deputies.h"

namespace omx {

class Checkpointer;
class DeferredStops;
class DeferredWork;
class DelegationServer;
class DeputyStops;
class Detacher;
class ExecPlacement;
class IncomingMigration;
class Lifecycle;
class NodeSession;
class OldCopies;
class OutgoingMigration;
class ProcessTable;
class RelaySource;
class SignalRouter;
class SyscallServer;
class Termination;
class ThreadRestorer;

class ProcessDriver {
public:
    using Process = DeputyProcess;

    ProcessDriver(Link& link, ProcessTable& table, NodeSession& session, OldCopies& old_copies,
                  DelegationServer& delegations, SyscallServer& syscalls, SignalRouter& signals, Lifecycle& lifecycle,
                  Termination& termination, DeferredStops& deferred_stops, DeputyStops& stops, Detacher& detacher,
                  ExecPlacement& placement, DeferredWork& deferred, OutgoingMigration& outgoing,
                  IncomingMigration& incoming, ThreadRestorer& restorer, Checkpointer& checkpointer, RelaySource& relay)
        : link_(link),
          table_(table),
          session_(session),
          old_copies_(old_copies),
          delegations_(delegations),
          syscalls_(syscalls),
          signals_(signals),
          lifecycle_(lifecycle),
          termination_(termination),
          deferred_stops_(deferred_stops),
          stops_(stops),
          detacher_(detacher),
          placement_(placement),
          deferred_(deferred),
          outgoing_(outgoing),
          incoming_(incoming),
          restorer_(restorer),
          checkpointer_(checkpointer),
          relay_(relay) {}

    // After each frame and each stop, so that the next one finds no step half done, and before the loop waits.
    void run();
    [[nodiscard]] bool has_work() const;
    // Handles all stops and exits that are waiting. False if there was none.
    bool on_children();
    void on_status(HomeTid, int status);
    void answer_senders();

    // The node sends these for a return, a relay and a checkpoint alike.
    void on_homecoming(const HomecomingFrame&);
    void on_stays(const ImageDone&);

private:
    void on_link_lost();
    void take(Process&, const DriverStep&);
    void pursue_goal(Process&);
    void collect(DeputyThread&);
    void continue_migration(Process&);

    Link& link_;
    ProcessTable& table_;
    NodeSession& session_;
    OldCopies& old_copies_;
    DelegationServer& delegations_;
    SyscallServer& syscalls_;
    SignalRouter& signals_;
    Lifecycle& lifecycle_;
    Termination& termination_;
    DeferredStops& deferred_stops_;
    DeputyStops& stops_;
    Detacher& detacher_;
    ExecPlacement& placement_;
    DeferredWork& deferred_;
    OutgoingMigration& outgoing_;
    IncomingMigration& incoming_;
    ThreadRestorer& restorer_;
    Checkpointer& checkpointer_;
    RelaySource& relay_;
};

}  // namespace omx
