// Ends a deputy as its guest has ended, ends the job when its node is lost, and forgets what has exited. It owns no
// state. It may call the services and the other core components.
#pragma once
#include <functional>

#include "supervisor/process/records/deputies.h"

namespace omx {

struct ExitOrder;

struct TerminationDeps {
    const JobSetup& setup_;
    Link& link_;
    Control& control_;
    JobStats& stats_;
    SharedFiles& shared_;
    ProcessTable& table_;
    const MigrationRegistry& registry_;
    DeputyInjector& injector_;
    JobReport& report_;
    NodeSession& session_;
    OldCopies& old_copies_;
    MigrationRequests& requests_;
    Protections& protections_;
    SignalRouter& signals_;
    Detacher& detacher_;
    OutgoingMigration& outgoing_;
    ThreadRestorer& restorer_;
    Recovery& recovery_;
    Losses& losses_;
    FileServer& file_server_;
};

class Termination : TerminationDeps, DeputyNames {
public:
    struct Hooks {
        std::function<void(HomePid)> revoke_delegations;
        // Its deputy has not exited yet.
        std::function<void(Process&)> on_guest_ended;
    };

    Termination(const TerminationDeps& deps, Hooks hooks) : TerminationDeps(deps), hooks_(std::move(hooks)) {}

    // The link is down for good. Migrations end, and guests are recovered or lost.
    void on_link_lost();
    // The node does not answer. Signals that end or stop a process take effect without it.
    void on_silence();
    void on_image_done(const ImageDone&);
    void on_gone(const GoneFrame&);
    void on_lost(const LostFrame&);
    void end_like_guest(Process&, int wait_status);
    void end_with_line(Process&, const std::string& line);
    void meet_fate(Process&, const Fate&);
    // The link has ended. The process is recovered if it can be.
    void lose_guest(Process&);
    // Nothing of its guest runs any more.
    void release_held(Process&);
    // The thread is in its exit stop, and its call has ended. The last one of the job's command goes on only when the
    // job's served outputs are written, because the caller may read them next.
    void resume_exit(Thread&);
    void forget(HomeTid);

    // For ExitOrder::Kind::force. It may run in the middle of other work. Returns false if the process is not here.
    bool force_exit(HomePid);
    void on_order(const ExitOrder&);
    // Nobody is left who would release the exits that wait.
    void on_leader_end();

private:
    void end_lost_deputy(Process&, const std::string& text, bool is_killed);
    void release_exit(Process&);
    void exit_now(Process&);
    void abandon_guest(Process&);

    Hooks hooks_;
};

// By something on its node, and not for its limit of CPU time.
bool was_killed(const GoneFrame&);

}  // namespace omx
