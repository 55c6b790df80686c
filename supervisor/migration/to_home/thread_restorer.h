// Returns threads from the deputy's code to the program's, after an incoming migration or an aborted outgoing one. It
// owns no state. It may call the services and the other core components.
#pragma once
#include <set>

#include "supervisor/process/records/deputies.h"

namespace omx {

class StreamOutput;

struct ThreadRestorerDeps {
    FileRecalls& recalls_;
    StreamOutput& output_;
    ProcessTable& table_;
    const MigrationRegistry& registry_;
    DeputyInjector& injector_;
    MigrationRequests& requests_;
    SyscallServer& syscalls_;
    Detacher& detacher_;
    IncomingMigration& incoming_;
};

class ThreadRestorer : ThreadRestorerDeps, DeputyNames {
public:
    explicit ThreadRestorer(const ThreadRestorerDeps& deps) : ThreadRestorerDeps(deps) {}

    void collect_at_home(Thread&);
    void note_sleeps(Process&);
    void go_back(Thread&);
    void go_back(Process&);
    // In every turn of the loop.
    void retry_behind_output();
    void leave_blob(Thread&);

private:
    std::set<HomePid> behind_output_;
};

bool met_signals(const DeputyThread&);

}  // namespace omx
