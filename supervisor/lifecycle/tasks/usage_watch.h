// Lets a job see what its processes have used on nodes (docs/internals/forwarding.md). It passes an ended process's
// usage to its parent, and chooses the processes at home whose calls have to be watched for that. It owns the reasons
// for watching, and may call the services.
#pragma once
#include <set>

#include "supervisor/base/options/components.h"
#include "supervisor/lifecycle/tasks/proc_readers.h"
#include "supervisor/links/group/group_messages.h"
#include "supervisor/migration/to_home/cpu_limits.h"
#include "supervisor/process/records/program_traits.h"

namespace omx {

struct UsageWatchDeps {
    Loop& loop_;
    Link& link_;
    SupervisorGroup& group_;
    ProcessTable& table_;
    DeputyInjector& injector_;
    NodeSession& session_;
    HomeProcfs& procfs_;
    ProcQueries& queries_;
};

class UsageWatch : UsageWatchDeps, DeputyNames {
public:
    explicit UsageWatch(const UsageWatchDeps& deps) : UsageWatchDeps(deps), readers_(table_, procfs_, queries_) {}

    void join(MigrationRegistry&);
    // The process is about to run on a node.
    void on_leaving(HomePid);
    // It is stopped, and goes on at home: behind its exec or fork, or after a handover.
    void on_settling(Process&, const Process* parent = nullptr);
    // Its deputy or the process itself is about to exit.
    void on_exit(Process&);
    // Returns false if its parent is not here, and may be in a handover that has not been taken yet.
    bool on_child_ended(const ChildEnded&);
    void pass_on(const ChildEnded&);

    // At the stops of a thread at home. The first returns true if the thread is resumed later, or is gone.
    bool on_call_stop(Thread&);
    void on_event_stop(Thread&);

private:
    bool has_remote_processes();
    bool needs_watch(Process&);
    bool needs_only_own_time(Process&);
    void watch(Process&);
    void stop_threads(Process&, HomeTid except = {});
    void tell_tripwires(Thread&, const user_regs_struct&);
    bool arm_tripwires(Thread&, const user_regs_struct&);
    void erase_on_node(HomePid child);

    ProgramTraits traits_;
    ProcReaders readers_;
    CpuLimits limits_{loop_, table_};
    std::set<HomePid> parents_;  // A child of theirs has left home.
    std::set<HomeTid> arming_;   // They have been interrupted to be watched, and have not stopped yet.
    double remote_until_ = 0;    // It is 0 while the job has no figures on nodes.
};

}  // namespace omx
