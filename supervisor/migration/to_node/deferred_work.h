// Has deputies do a migration's slow work, such as unmapping old memory, between their guests' calls. It owns the list
// of deputies with work left. It may call the services and the other core components.
#pragma once
#include <vector>

#include "supervisor/process/records/deputies.h"

namespace omx {

struct DeferredWorkDeps {
    Loop& loop_;
    ProcessTable& table_;
    DeputyInjector& injector_;
    NodeSession& session_;
    SyscallServer& syscalls_;
    SignalRouter& signals_;
    IncomingMigration& incoming_;
};

class DeferredWork : DeferredWorkDeps, DeputyNames {
public:
    explicit DeferredWork(const DeferredWorkDeps& deps) : DeferredWorkDeps(deps) {}

    void join(MigrationRegistry&);
    void go_on_emptying(Thread&);
    void go_on_emptying();
    void has_errands(HomePid);
    bool steps_aside(Thread&);
    void end_remote_wait(HomeTid);

private:
    void look_at_errands();
    void takes_up_call(Thread&);

    Alarm errands_look_{loop_, [this] { look_at_errands(); }};
    std::vector<HomePid> half_empty_;  // Processes whose deputies have work left.
};

std::vector<SlotOp> emptying(std::vector<AddressRange> kept, const Image&);

}  // namespace omx
