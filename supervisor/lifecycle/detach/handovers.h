// Passes processes that are at home to another supervisor of their job, and takes those that arrive. It owns the
// handovers whose threads have not all stopped yet, and the locks of those that are not confirmed. It may call the
// services and the other core components.
#pragma once
#include <list>

#include "protocol/event/alarm.h"
#include "supervisor/links/group/group_messages.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

struct HandoversDeps {
    Loop& loop_;
    SupervisorGroup& group_;
    ProcessTable& table_;
    const MigrationRegistry& registry_;
    DeputyInjector& injector_;
    JobReport& report_;
    Termination& termination_;
    UsageWatch& usage_;
};

class Handovers : HandoversDeps, DeputyNames {
public:
    // The error is empty if the processes have been handed over.
    using OnEnd = std::function<void(const std::string& error)>;

    explicit Handovers(const HandoversDeps& deps) : HandoversDeps(deps), patience_(loop_, [] {}) {}

    // For processes that run. They are stopped first, so `on_end` is called from `tend`.
    Status give(const std::vector<HomePid>&, SupervisorId to, const Purpose&, OnEnd);
    // For a process whose only thread is stopped behind its exec or fork. After an error it is still stopped there.
    Status give_stopped(Process&, SupervisorId to, const Purpose&);
    // Returns true if the thread stays stopped for a handover.
    bool on_event_stop(Thread&, int status);
    // In each turn of the loop.
    void tend();

    // The threads of a new program stay stopped. Returns false if the first process has ended meanwhile.
    bool take(const Handover&, SupervisorId from);
    void on_done(const HandoverDone& done) { locks_.erase(done.number); }

private:
    struct Pending {
        std::vector<HomePid> pids;
        SupervisorId to = kLeader;
        Purpose purpose;
        OnEnd on_end;
        std::vector<UniqueFd> locks;
        std::map<HomeTid, int> stops;
        std::map<HomePid, uint64_t> sites;  // As in ParkedThread.
        std::chrono::steady_clock::time_point deadline;
    };
    Result<Pending> prepare(const std::vector<HomePid>&, SupervisorId to, const Purpose&);
    Result<bool> has_all_stopped(const Pending&);
    Status find_sites(Pending&);
    Status name_leader_as_tracer(Pending&);
    void commit(Pending&);
    void resume_stopped(const Pending&);
    void take_process(const HandedProcess&, std::vector<ParkedThread>& stopped);

    std::list<Pending> pending_;
    std::map<uint64_t, std::vector<UniqueFd>> locks_;
    uint64_t last_ = 0;
    Alarm patience_;  // It only wakes the loop.
};

}  // namespace omx
