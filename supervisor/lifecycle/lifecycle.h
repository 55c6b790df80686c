// Follows the job's clones and execs, turns new tasks into deputies, and undoes clones that the node cannot match. It
// owns what is known of tasks that have no record yet. It may call the services and the other core components.
#pragma once
#include <unordered_map>
#include <unordered_set>

#include "supervisor/base/job_setup.h"
#include "supervisor/process/deputies.h"

namespace omx {

class DeputyInjector;
class DeputyStops;
class Detacher;
class ExecPlacement;
class FileServer;
class HomeProcfs;
class IncomingMigration;
class JobReport;
struct JobSetup;
struct JobStats;
class KeptFiles;
class KnownDescriptors;
class Lanes;
class MetadataServer;
class NodeSession;
class OldCopies;
class OutgoingMigration;
class JobPolicy;
class ProcessTable;
class SchedulingSync;
class SignalRouter;
class SyscallServer;
class Termination;
class ThreadRestorer;

class Lifecycle {
public:
    using Thread = DeputyThread;
    using Process = DeputyProcess;

    Lifecycle(const JobSetup& setup, Link& link, Lanes& lanes, JobStats& stats, SharedFiles& shared, KeptFiles& kept,
              PageKeeper& keeper, KnownDescriptors& descriptors, ProcessTable& table, JobPolicy& policy,
              DeputyInjector& injector, JobReport& report, NodeSession& session, OldCopies& old_copies,
              SchedulingSync& scheduling, FileServer& file_server, MetadataServer& metadata, HomeProcfs& procfs,
              SyscallServer& syscalls, SignalRouter& signals, Termination& termination, DeputyStops& stops,
              Detacher& detacher, ExecPlacement& placement, OutgoingMigration& outgoing, IncomingMigration& incoming,
              ThreadRestorer& restorer)
        : setup_(setup),
          link_(link),
          lanes_(lanes),
          stats_(stats),
          shared_(shared),
          kept_(kept),
          keeper_(keeper),
          descriptors_(descriptors),
          table_(table),
          policy_(policy),
          injector_(injector),
          report_(report),
          session_(session),
          old_copies_(old_copies),
          scheduling_(scheduling),
          file_server_(file_server),
          metadata_(metadata),
          procfs_(procfs),
          syscalls_(syscalls),
          signals_(signals),
          termination_(termination),
          stops_(stops),
          detacher_(detacher),
          placement_(placement),
          outgoing_(outgoing),
          incoming_(incoming),
          restorer_(restorer) {}

    void on_undo(const UndoFrame&);
    void on_exec(HomeTid);
    Result<bool> place_blob(Thread&, uint64_t vdso, user_regs_struct);
    void start_clone(Thread&, const CallHead&, const CallOrigin&);
    void on_first_stop(HomeTid);
    bool on_blob_trap(Thread&);
    void exec_failed(Process&);
    void finish_clone_if_ready(Thread& parent);
    void begin_away(Process&, HomeTid former, bool is_exec, bool stands = true);
    void on_clone_event(HomeTid);
    void on_thread_ended(HomeTid, int status);
    Process* undoer_of(HomeTid child);
    void hold_waiting_threads(Process&);
    void undo_done(Process&);
    bool is_of_unseen_child(HomeTid, int signal);
    Process& take_on(const HeldProcess&);
    void take_unseen_from(const Lifecycle& former) { unseen_ = former.unseen_; }

private:
    void take_back_thread(Thread& maker, uint64_t call);
    void end_unwanted(HomeTid made);
    void end_unborn_of(HomeTid parent);
    Result<Image> capture(Process&, HomeTid);
    void send_image(const Image&, ImageFrame);
    void on_new_tracee(HomeTid child);
    void adopt_at_home(HomeTid);
    void end_nobodys_children();
    bool somebody_clones() const;
    void take_memfd(Thread&, const user_regs_struct&);
    void thread_ready(Thread&);
    bool take_on_thread(Thread& parent, HomeTid);
    Judgement judge_program(Process&, bool was_away);
    void reap_unseen(Process&);

    const JobSetup& setup_;
    Link& link_;
    Lanes& lanes_;
    JobStats& stats_;
    SharedFiles& shared_;
    KeptFiles& kept_;
    PageKeeper& keeper_;
    KnownDescriptors& descriptors_;
    ProcessTable& table_;
    JobPolicy& policy_;
    DeputyInjector& injector_;
    JobReport& report_;
    NodeSession& session_;
    OldCopies& old_copies_;
    SchedulingSync& scheduling_;
    FileServer& file_server_;
    MetadataServer& metadata_;
    HomeProcfs& procfs_;
    SyscallServer& syscalls_;
    SignalRouter& signals_;
    Termination& termination_;
    DeputyStops& stops_;
    Detacher& detacher_;
    ExecPlacement& placement_;
    OutgoingMigration& outgoing_;
    IncomingMigration& incoming_;
    ThreadRestorer& restorer_;

    std::unordered_map<HomeTid, HomeTid> announced_;           // For a new task, the thread whose clone made it.
    std::unordered_set<HomeTid> stopped_early_, ended_early_;  // New tasks that stopped or exited before that event.
    std::unordered_set<pid_t> unseen_;  // Children of undone clones, whose SIGCHLD may still come.
    LeakCheckers leak_checkers_;
    bool privileged_ = may_trace_anybody();
};

}  // namespace omx
