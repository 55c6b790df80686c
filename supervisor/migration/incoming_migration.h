// Moves processes from the job's node to home, or aborts that. It owns each Homecoming and the shared memory that is
// arriving. It may call the services and the other core components.
#pragma once
#include <optional>
#include <unordered_map>
#include <vector>

#include "supervisor/mm/room_waits.h"
#include "supervisor/process/deputies.h"

namespace omx {

class DeferredWork;
class DeputyInjector;
class DeputyMappings;
class Detacher;
class FileServer;
class HomeProcfs;
class JobReport;
struct JobSetup;
struct JobStats;
class KeptFiles;
class KnownDescriptors;
class Lanes;
class LateWrites;
class NodeSession;
class OldCopies;
class OutgoingMigration;
class ProcessTable;
class RelayMigration;
class SyscallServer;
class Termination;
class ThreadRestorer;

enum class Leaving { all, of_lanes };

class IncomingMigration {
public:
    using Thread = DeputyThread;
    using Process = DeputyProcess;

    IncomingMigration(const JobSetup& setup, Loop& loop, Link& link, Lanes& lanes, JobStats& stats, SharedFiles& shared,
                      KeptFiles& kept, PageKeeper& keeper, KnownDescriptors& descriptors, ProcessTable& table,
                      DeputyInjector& injector, JobReport& report, NodeSession& session, OldCopies& old_copies,
                      FileServer& file_server, HomeProcfs& procfs, DeputyMappings& mappings, SyscallServer& syscalls,
                      Termination& termination, Detacher& detacher, DeferredWork& deferred, OutgoingMigration& outgoing,
                      ThreadRestorer& restorer, RelayMigration& relay, const LateWrites& late_writes)
        : setup_(setup),
          loop_(loop),
          link_(link),
          lanes_(lanes),
          stats_(stats),
          shared_(shared),
          kept_(kept),
          keeper_(keeper),
          descriptors_(descriptors),
          table_(table),
          injector_(injector),
          report_(report),
          session_(session),
          old_copies_(old_copies),
          file_server_(file_server),
          procfs_(procfs),
          mappings_(mappings),
          syscalls_(syscalls),
          termination_(termination),
          detacher_(detacher),
          deferred_(deferred),
          outgoing_(outgoing),
          restorer_(restorer),
          relay_(relay),
          late_writes_(late_writes) {}

    void ask_home(Process&, std::string_view reason);
    void stay_like_parent(Process&);
    void goes_on_after_all(Process&);
    void on_leave(const LeaveFrame&);
    void on_homecoming(const HomecomingFrame&);
    void on_pages(const PagesFrame&);
    bool others_bring_shared_memory(HomePid) const;
    void cannot_come_home(Process&, std::string_view why);
    void on_stays(const ImageDone&);
    void stay_there(Process&);
    bool may_leave_core(Process&, int signal) const;
    void make_room(Process&);
    void plan_actions(Process&);
    void lead_on(Process&);
    void lead_done(Process&);
    void go_on_when_due(Process&);
    void give_back(Process&, HomeTid);
    void on_borrowers_call(Thread&);
    void on_expect(const ExpectFrame&);
    void make_rooms(Thread&);
    void tell_rooms(Process&, bool there);
    void on_to_come(const ToComeFrame&);
    bool fill_rooms();
    void on_pages_ahead(const PagesFrame&);
    bool receives_memory() const { return !filling_.empty(); }
    void forget_coming_memory() { shared_memory_.clear(); }

private:
    RoomWaits room_waits();
    void plan_intake(Process&);
    bool closes_own_descriptor(Process&);
    bool reads_pages(Process&, uint64_t address, size_t bytes);
    void answer_who_stays(Thread&, const std::vector<PendingSignal>& met);
    Status plan_death(Process&);
    void die_without_core(Process&);
    Status plan_mapping(Process&);
    Status plan_files(Process&);
    Status plan_layout(Process&, const ProcDir&);
    void plan_cpu_timers(Process&);
    Result<int> file_for(Process&, const FileKey&, uint64_t bytes);
    Result<std::vector<SlotOp>> take_file_socket(Process&);
    Result<std::vector<SlotOp>> hand_files(Process&, const FilesToHand&);
    Result<std::vector<SlotOp>> map_files(Process&, const FilesToHand&);
    void memory_is_whole(Process&);
    void go_on_who_is_due();
    void send_written(Process&, HomeTid);

    const JobSetup& setup_;
    Loop& loop_;
    Link& link_;
    Lanes& lanes_;
    JobStats& stats_;
    SharedFiles& shared_;
    KeptFiles& kept_;
    PageKeeper& keeper_;
    KnownDescriptors& descriptors_;
    ProcessTable& table_;
    DeputyInjector& injector_;
    JobReport& report_;
    NodeSession& session_;
    OldCopies& old_copies_;
    FileServer& file_server_;
    HomeProcfs& procfs_;
    DeputyMappings& mappings_;
    SyscallServer& syscalls_;
    Termination& termination_;
    Detacher& detacher_;
    DeferredWork& deferred_;
    OutgoingMigration& outgoing_;
    ThreadRestorer& restorer_;
    RelayMigration& relay_;
    const LateWrites& late_writes_;

    Alarm due_{loop_, [this] { go_on_who_is_due(); }};  // Fires when a process in early_ may resume.
    std::vector<HomePid> early_;                        // These have arrived, but their clocks are ahead of home's.
    std::unordered_map<uint64_t, ComingMemory> shared_memory_;  // By the node's inode.
    // Processes whose retained pages are being put back.
    std::vector<HomePid> filling_;
    RoomWaits room_waits_ = room_waits();
};

std::vector<SlotOp> moving_vdso(uint64_t from, uint64_t to);
void leave_calls(DeputyProcess&, Leaving);
void leave_call(DeputyThread&);
bool may_be_left(const DeputyThread&);
std::optional<DeputyThread::TimeLeft> time_left_of(const ActiveCall&);
bool brings_shared_memory(const DeputyProcess&);
bool goes_on_alone(const DeputyThread&);
bool dies_when_all_are_home(DeputyProcess&, HomeTid, int signal);
void leave_no_core(const DeputyProcess&);
void plan_ops(Homecoming&, std::vector<SlotOp>);
void plan_traits(DeputyProcess&);
void note_borrowed(Homecoming&);
void note_pages(Borrowed&, const PagesFrame&);
std::vector<SlotOp> stop_cpu_timers(DeputyThread& lead);
void note_stopped_timers(DeputyThread& lead, Image&);
Status plan_rooms(DeputyProcess&, const std::vector<MapsEntry>&);

}  // namespace omx
