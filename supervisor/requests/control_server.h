// Answers commands and the library. It owns the listings that wait for the node. It may call every component.
#pragma once
#include <map>
#include <optional>

#include "supervisor/control/control.h"
#include "supervisor/process/deputies.h"

namespace omx {

class Control;
class Detacher;
class HomeProcfs;
class IncomingMigration;
class JobBalancing;
struct JobSetup;
class MigrationRequests;
class NodeSession;
class OutgoingMigration;
class JobPolicy;
class ProcessTable;
class RelayMigration;
class Residents;

struct Listed {
    uint64_t client;
    PlacedFrame placed;
};

class ControlServer {
public:
    using Thread = DeputyThread;
    using Process = DeputyProcess;

    ControlServer(const JobSetup& setup, Link& link, Control& control, Residents& residents, ProcessTable& table,
                  JobPolicy& policy, NodeSession& session, MigrationRequests& requests, HomeProcfs& procfs,
                  Detacher& detacher, OutgoingMigration& outgoing, IncomingMigration& incoming, RelayMigration& relay,
                  JobBalancing& balancing)
        : setup_(setup),
          link_(link),
          control_(control),
          residents_(residents),
          table_(table),
          policy_(policy),
          session_(session),
          requests_(requests),
          procfs_(procfs),
          detacher_(detacher),
          outgoing_(outgoing),
          incoming_(incoming),
          relay_(relay),
          balancing_(balancing) {}

    void on_ask(uint64_t client, const AskFrame&);
    void on_library(int socket, std::string_view request);
    PlacedFrame placed(Process&);
    void tell_askers();
    // True if `ps` had asked the node this.
    bool completes_listing(uint64_t query, std::string_view text);
    // The job has another node now, and the former one will not answer.
    void repeat_listing_queries();

private:
    void on_steer(uint64_t client, const AskFrame&);
    void send_job_of(HomePid, int socket, bool with_descriptors);
    void bring_home(Process&, Wish, bool by_balancer, std::string_view place);
    bool gives_up_handover(Asker&, Process&);
    void call_off(uint64_t client);
    void tell_all(uint64_t client);
    void tell_one(uint64_t client, PlacedFrame, std::optional<std::string_view> use_there);
    void answer_at_once(uint64_t client, const AskFrame&);
    MovedFrame how_far(const Asker&);

    const JobSetup& setup_;
    Link& link_;
    Control& control_;
    Residents& residents_;
    ProcessTable& table_;
    JobPolicy& policy_;
    NodeSession& session_;
    MigrationRequests& requests_;
    HomeProcfs& procfs_;
    Detacher& detacher_;
    OutgoingMigration& outgoing_;
    IncomingMigration& incoming_;
    RelayMigration& relay_;
    JobBalancing& balancing_;

    std::map<uint64_t, Listed> listed_;  // By the id of the query for its usage on the node.
};

}  // namespace omx
