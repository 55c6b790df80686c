// Moves processes from home to the job's node. It owns each Departure and the queue of processes whose pages are sent.
// It may call the services and the other core components.
#pragma once
#include <vector>

#include "supervisor/process/deputies.h"

namespace omx {

class DeferredWork;
class DeputyInjector;
class DeputyMappings;
class DeputyStops;
class Detacher;
class FileServer;
class HomeProcfs;
class IncomingMigration;
struct JobSetup;
struct JobStats;
class KeptFiles;
class KnownDescriptors;
class Lifecycle;
class MigrationRequests;
class NodeSession;
class OldCopies;
class JobPolicy;
class ProcessTable;
class SchedulingSync;
class SignalRouter;
class SyscallServer;
class ThreadRestorer;

class OutgoingMigration {
public:
    using Thread = DeputyThread;
    using Process = DeputyProcess;

    OutgoingMigration(const JobSetup& setup, Link& link, JobStats& stats, KeptFiles& kept, PageKeeper& keeper,
                      KnownDescriptors& descriptors, ProcessTable& table, JobPolicy& policy, DeputyInjector& injector,
                      NodeSession& session, OldCopies& old_copies, SchedulingSync& scheduling,
                      MigrationRequests& requests, FileServer& file_server, HomeProcfs& procfs,
                      DeputyMappings& mappings, SyscallServer& syscalls, SignalRouter& signals, Lifecycle& lifecycle,
                      DeputyStops& stops, Detacher& detacher, DeferredWork& deferred, IncomingMigration& incoming,
                      ThreadRestorer& restorer)
        : setup_(setup),
          link_(link),
          stats_(stats),
          kept_(kept),
          keeper_(keeper),
          descriptors_(descriptors),
          table_(table),
          policy_(policy),
          injector_(injector),
          session_(session),
          old_copies_(old_copies),
          scheduling_(scheduling),
          requests_(requests),
          file_server_(file_server),
          procfs_(procfs),
          mappings_(mappings),
          syscalls_(syscalls),
          signals_(signals),
          lifecycle_(lifecycle),
          stops_(stops),
          detacher_(detacher),
          deferred_(deferred),
          incoming_(incoming),
          restorer_(restorer) {}

    std::vector<HomePid> who_leaves_with(HomePid) const;
    std::string send_away(Process&);
    void have_expected(Process&);
    void rest_to_leave(Thread&);
    void leave_if_all_rest(Process&);
    void breaks_away(Process&);
    void collect_leaving(Thread&);
    void run_errands(Process&);
    void on_expected(const ExpectedFrame&);
    void on_ready(const ReadyFrame&);
    bool send_pages();
    void on_held(const HeldFrame&);
    void watch_memory(Thread& lead, int status);
    void is_there(Process&);
    void tell_of_signals(Process&, const std::vector<PendingSignal>&);
    bool is_ended_by_signals(Thread&, const CallHead&, const CallOrigin&);
    void stay(Process&, std::string_view why);
    void take_back_lead(Thread&, std::string_view why);
    void keep_who_shares_files_with(const Process&);
    bool sends_memory() const { return !sending_.empty(); }

private:
    std::string_view why_not_now(const Process&) const;
    void announce(Process&, const std::shared_ptr<Company>&);
    std::vector<Process*> company_of(const Process&);
    void stop_to_leave(Process&);
    bool takes_newcomers_along(Process&);
    Result<bool> trap_action_by_call(Thread& lead, bool sets);
    Status set_out(Process&);
    Status take_image(Process&);
    Result<std::vector<SlotOp>> enter_slots(Process&);
    Status is_alone(Process&);
    Departure* awaits_rooms(HomePid, bool node_has_some);
    void start_precopy(Process&, bool stop_and_copy);
    void send_ahead(Process&, Result<Precopy>);
    bool precopy(Process&);
    void has_left(Process&);
    void stay_here(Process&, std::string_view why);
    std::string_view shares_no_more(const Departure&) const;

    const JobSetup& setup_;
    Link& link_;
    JobStats& stats_;
    KeptFiles& kept_;
    PageKeeper& keeper_;
    KnownDescriptors& descriptors_;
    ProcessTable& table_;
    JobPolicy& policy_;
    DeputyInjector& injector_;
    NodeSession& session_;
    OldCopies& old_copies_;
    SchedulingSync& scheduling_;
    MigrationRequests& requests_;
    FileServer& file_server_;
    HomeProcfs& procfs_;
    DeputyMappings& mappings_;
    SyscallServer& syscalls_;
    SignalRouter& signals_;
    Lifecycle& lifecycle_;
    DeputyStops& stops_;
    Detacher& detacher_;
    DeferredWork& deferred_;
    IncomingMigration& incoming_;
    ThreadRestorer& restorer_;

    // Processes whose memory is being sent.
    std::vector<HomePid> sending_;
};

Result<std::vector<SlotOp>> ask_for_actions(DeputyThread& lead);
void read_actions(DeputyThread& lead, Image&);
void take_answers(DeputyThread&);

}  // namespace omx
