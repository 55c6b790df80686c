// Returns threads from the deputy's code to the program's, after an incoming migration or an aborted outgoing one. It
// owns no state. It may call the services and the other core components.
#pragma once
#include <set>

#include "supervisor/process/records/deputies.h"

namespace omx {

class DeputyInjector;
class Detacher;
class FileRecalls;
class IncomingMigration;
class MigrationRegistry;
class MigrationRequests;
class ProcessTable;
class StreamOutput;
class SyscallServer;

class ThreadRestorer {
public:
    using Thread = DeputyThread;
    using Process = DeputyProcess;

    ThreadRestorer(FileRecalls& recalls, StreamOutput& output, ProcessTable& table, const MigrationRegistry& registry,
                   DeputyInjector& injector, MigrationRequests& requests, SyscallServer& syscalls, Detacher& detacher,
                   IncomingMigration& incoming)
        : recalls_(recalls),
          output_(output),
          table_(table),
          registry_(registry),
          injector_(injector),
          requests_(requests),
          syscalls_(syscalls),
          detacher_(detacher),
          incoming_(incoming) {}

    void collect_at_home(Thread&);
    void note_sleeps(Process&);
    void go_back(Thread&);
    void go_back(Process&);
    // In every turn of the loop.
    void retry_behind_output();
    void leave_blob(Thread&);

private:
    FileRecalls& recalls_;
    StreamOutput& output_;
    ProcessTable& table_;
    const MigrationRegistry& registry_;
    DeputyInjector& injector_;
    MigrationRequests& requests_;
    SyscallServer& syscalls_;
    Detacher& detacher_;
    IncomingMigration& incoming_;

    std::set<HomePid> behind_output_;
};

bool met_signals(const DeputyThread&);

}  // namespace omx
