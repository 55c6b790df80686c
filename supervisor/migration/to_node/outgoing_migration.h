// Moves processes from home to the job's node. It owns each Departure and the queue of processes whose pages are sent.
// It may call the services and the other core components.
#pragma once
#include <vector>

#include "supervisor/process/records/deputies.h"

namespace omx {

struct OutgoingMigrationDeps {
    const JobSetup& setup_;
    Link& link_;
    JobStats& stats_;
    KeptFiles& kept_;
    ProcessTable& table_;
    InheritedPages& inherited_;
    const MigrationRegistry& registry_;
    JobPolicy& policy_;
    DeputyInjector& injector_;
    NodeSession& session_;
    OldCopies& old_copies_;
    MigrationRequests& requests_;
    FileServer& file_server_;
    DeputyMappings& mappings_;
    SyscallServer& syscalls_;
    SignalRouter& signals_;
    Detacher& detacher_;
    ThreadRestorer& restorer_;
    FirstCheckpoints& first_checkpoints_;
};

class OutgoingMigration : OutgoingMigrationDeps, DeputyNames {
public:
    explicit OutgoingMigration(const OutgoingMigrationDeps& deps) : OutgoingMigrationDeps(deps) {}

    void join(MigrationRegistry&);
    std::vector<HomePid> who_leaves_with(HomePid, bool is_new_worker = false) const;
    std::string send_away(Process&, bool is_new_worker = false);
    void have_expected(Process&);
    void on_silence();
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
    void stay(Process&, Reason);
    void take_back_lead(Thread&, std::string_view why);

private:
    void keep_who_shares_files_with(const Process&);
    std::string_view why_not_now(Process&) const;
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
    bool precopy(Process&);
    void wait_for_turn(Process&);
    void has_left(Process&);
    void stay_here(Process&, const Reason&);
    std::string_view shares_no_more(const Departure&) const;

    // Processes whose memory is being sent.
    std::vector<HomePid> sending_;
};

Result<std::vector<SlotOp>> ask_for_actions(DeputyThread& lead);
void read_actions(DeputyThread& lead, Image&);
void take_answers(DeputyThread&);

}  // namespace omx
