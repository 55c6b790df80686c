// Restores a balanced process that does not fit at home on another node (docs/internals/migration.md). To that node's
// RelayTarget it is the source of a relay. It owns the one attempt under way, and may call the services and the core.
//
// The recovery at home waits meanwhile. An attempt changes nothing that this needs, so it may fail at any step.
#pragma once
#include "protocol/event/alarm.h"
#include "supervisor/links/group/group_messages.h"
#include "supervisor/migration/between_nodes/relay_channel.h"
#include "supervisor/migration/between_nodes/relayed_image.h"
#include "supervisor/migration/between_nodes/spare_nodes.h"

namespace omx {

class DeputyHandovers;
class DeputyInjector;
class Detacher;
class FileServer;
class IncomingMigration;
class JobPolicy;
struct JobSetup;
class MigrationRegistry;
class ProcessTable;
class Protections;
class Recovery;
class SupervisorGroup;

class CheckpointRelay {
public:
    using Process = DeputyProcess;
    CheckpointRelay(const JobSetup& setup, Loop& loop, SupervisorGroup& group, KeptFiles& kept, ProcessTable& table,
                    JobPolicy& policy, DeputyInjector& injector, FileServer& file_server, Protections& protections,
                    Detacher& detacher, IncomingMigration& incoming, Recovery& recovery, DeputyHandovers& handovers)
        : setup_(setup),
          loop_(loop),
          group_(group),
          kept_(kept),
          table_(table),
          policy_(policy),
          injector_(injector),
          file_server_(file_server),
          protections_(protections),
          detacher_(detacher),
          incoming_(incoming),
          recovery_(recovery),
          handovers_(handovers) {}

    void join(MigrationRegistry&);
    void on_found(const NodeFound&);
    // In each turn of the loop. True: there is more to do at once.
    bool tend();

private:
    enum class Stage : uint8_t { finding, greeting, expected, asking, mapping, sending, sent, restored, in_transit };
    struct Attempt {
        HomePid pid;
        std::string node;
        uint64_t request = 0;
        double progress_at = 0;
        Stage stage = Stage::finding;
        SupervisorId target = kLeader;
        std::unique_ptr<RelayChannel> channel;
        RelayedState state;
        uint64_t sent_to = 0, bytes = 0;
    };
    bool begin_next();
    Status check_process(Process&);
    Status begin(Process&);
    Result<bool> step(Process&);
    Status on_target_frame(Process&, const Frame&);
    Status on_hello(Process&, View);
    Status run_errands(Process&);
    Status send_image(Process&);
    Result<bool> send_pages(Process&);
    Status commit(Process&);
    void advance(Stage);
    void give_up(const std::string& why);
    void end_attempt();

    const JobSetup& setup_;
    Loop& loop_;
    SupervisorGroup& group_;
    KeptFiles& kept_;
    ProcessTable& table_;
    JobPolicy& policy_;
    DeputyInjector& injector_;
    FileServer& file_server_;
    Protections& protections_;
    Detacher& detacher_;
    IncomingMigration& incoming_;
    Recovery& recovery_;
    DeputyHandovers& handovers_;

    SpareNodes nodes_{loop_};
    std::unique_ptr<Attempt> attempt_;  // One at a time, so that each finds the memory that is really left.
    HomePid last_tried_;
    double next_search_ = 0;
    Alarm next_look_{loop_, [] {}};  // It only wakes the loop.
};

}  // namespace omx
