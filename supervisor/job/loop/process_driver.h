// Stands above the core. It feeds it the ptrace stops, takes the steps that components have left in a ProcessState, and
// begins what has been requested as soon as that is permitted. It owns no state, and no component refers to it.
#pragma once
#include "supervisor/process/records/deputies.h"

namespace omx {

struct ProcessDriverDeps {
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

class ProcessDriver : ProcessDriverDeps, DeputyNames {
public:
    explicit ProcessDriver(const ProcessDriverDeps& deps) : ProcessDriverDeps(deps) {}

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
};

}  // namespace omx
