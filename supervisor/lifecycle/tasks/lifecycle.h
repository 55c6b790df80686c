// Follows the job's clones, turns new tasks into deputies, and undoes clones that the node cannot match. It
// owns what is known of tasks that have no record yet. It may call the services and the other core components.
#pragma once
#include <unordered_map>
#include <unordered_set>

#include "supervisor/base/options/job_setup.h"
#include "supervisor/base/os/task_origins.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

struct LifecycleDeps {
    const JobSetup& setup_;
    Link& link_;
    ProcessTable& table_;
    const MigrationRegistry& registry_;
    DeputyInjector& injector_;
    JobReport& report_;
    OldCopies& old_copies_;
    SyscallServer& syscalls_;
    SignalRouter& signals_;
    Termination& termination_;
    Detacher& detacher_;
    OutgoingMigration& outgoing_;
    ThreadRestorer& restorer_;
};

class Lifecycle : LifecycleDeps, DeputyNames {
public:
    // The child is at its first stop. Returns true if it has been handed to another supervisor.
    using OnFork = std::function<bool(HomePid parent, Process& child)>;

    Lifecycle(const LifecycleDeps& deps, OnFork on_fork_at_home)
        : LifecycleDeps(deps), on_fork_at_home_(std::move(on_fork_at_home)) {}

    void on_undo(const UndoFrame&);
    void drop_threads(Process&);
    void on_first_stop(HomeTid);
    bool on_blob_trap(Thread&);
    void finish_clone_if_ready(Thread& parent);
    void on_clone_event(HomeTid);
    void on_thread_ended(HomeTid, int status);
    Process* undoer_of(HomeTid child);
    void hold_waiting_threads(Process&);
    void undo_done(Process&);

private:
    void take_back_thread(Thread& maker, uint64_t call);
    void end_unborn_of(HomeTid parent);
    void on_new_tracee(HomeTid child);
    HomePid stay_like_parent(Process&, HomePid parent);
    void adopt_at_home(HomeTid);
    void end_nobodys_children();
    bool somebody_clones() const;
    void take_memfd(Thread&, const user_regs_struct&);
    void thread_ready(Thread&);
    void reap_unseen(Process&);

    OnFork on_fork_at_home_;

    TaskOrigins origins_;
    std::unordered_map<HomeTid, HomeTid> announced_;           // For a new task, the thread whose clone made it.
    std::unordered_set<HomeTid> stopped_early_, ended_early_;  // New tasks that stopped or exited before that event.
};

}  // namespace omx
