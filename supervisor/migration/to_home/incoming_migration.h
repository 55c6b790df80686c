// Moves processes from the job's node to home, or aborts that. It owns each Homecoming and the shared memory that is
// arriving. It may call the services and the other core components.
#pragma once
#include <optional>
#include <unordered_map>
#include <vector>

#include "supervisor/migration/to_home/room_waits.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

struct IncomingMigrationDeps {
    const JobSetup& setup_;
    Loop& loop_;
    Link& link_;
    JobStats& stats_;
    SharedFiles& shared_;
    KeptFiles& kept_;
    ProcessTable& table_;
    InheritedPages& inherited_;
    const MigrationRegistry& registry_;
    DeputyInjector& injector_;
    JobReport& report_;
    NodeSession& session_;
    OldCopies& old_copies_;
    FileServer& file_server_;
    Protections& protections_;
    SyscallServer& syscalls_;
    SignalRouter& signals_;
    ThreadRestorer& restorer_;
    Recovery& recovery_;
};

class IncomingMigration : IncomingMigrationDeps, DeputyNames {
public:
    explicit IncomingMigration(const IncomingMigrationDeps& deps) : IncomingMigrationDeps(deps) {}

    void join(MigrationRegistry&);
    void on_leave(const LeaveFrame&);
    // `rooms` are those into which memory may have been pre-copied.
    void on_image(Process&, const HomecomingFrame&, const std::vector<Room>& rooms);
    void on_pages(const PagesFrame&);
    bool others_bring_shared_memory(HomePid) const;
    void cannot_come_home(Process&, const Reason&);
    // Its guest is gone, so what has been done for the migration is undone even if it had to come.
    void abort(Process&, const Reason&);
    void stay_there(Process&);
    // Nothing while its deputy is not ready, or if the migration has been aborted. Otherwise a free thread, or null.
    std::optional<Thread*> find_lead(Process&);
    void make_room(Process&);
    void plan_actions(Process&);
    void lead_done(Process&);
    void go_on_when_due(Process&);
    void give_back(Process&, HomeTid);
    void on_borrowers_call(Thread&);
    void on_expect(const ExpectFrame&);
    void make_rooms(Thread&);
    void on_to_come(const ToComeFrame&);
    bool offer_pages();
    void on_pages_ahead(const PagesFrame&);

private:
    void lead_on(Process&);
    bool offer_some(Process&);
    bool fills_served_pages(Process&);
    RoomWaits room_waits();
    Status plan_death(Process&);
    void die_without_core(Process&);
    Status plan_mapping(Process&);
    Result<Unstaging> plan_rooms(Process&, const std::vector<MapsEntry>&);
    Status plan_files(Process&);
    Status plan_layout(Process&, const ProcDir&);
    void plan_cpu_timers(Process&);
    Result<int> file_for(Process&, const FileKey&, uint64_t bytes);
    Result<std::vector<SlotOp>> map_files(Process&, const FilesToHand&);
    void memory_is_whole(Process&);
    void go_on_who_is_due();
    void send_written(Process&, HomeTid);

    Alarm due_{loop_, [this] { go_on_who_is_due(); }};  // Fires when a process in early_ may resume.
    std::vector<HomePid> early_;                        // These have arrived, but their clocks are ahead of home's.
    std::unordered_map<uint64_t, ComingMemory> shared_memory_;  // By the node's inode.
    // Processes whose node is being told which pages their deputies have.
    std::vector<HomePid> offering_;
    RoomWaits room_waits_ = room_waits();
};

std::vector<SlotOp> moving_vdso(uint64_t from, uint64_t to);
void plan_ops(Homecoming&, std::vector<SlotOp>);
// Whether each page of the range is in a region that can hold contents.
bool lies_in_memory(const std::vector<Region>&, uint64_t start, uint64_t end);
void plan_traits(DeputyProcess&);
void note_borrowed(Homecoming&);
std::vector<SlotOp> stop_cpu_timers(DeputyThread& lead);
void note_stopped_timers(DeputyThread& lead, Image&);

}  // namespace omx
