// Keeps programs at home and detaches from them. It owns the processes and debuggers that wait for a detach, and
// whether the supervisor is to end. It may call the services and the other core components.
#pragma once
#include <functional>
#include <set>
#include <vector>

#include "supervisor/process/records/deputies.h"

namespace omx {

struct HeldProcess;

struct DetacherDeps {
    const JobSetup& setup_;
    Loop& loop_;
    JobStats& stats_;
    Residents& residents_;
    ProcessTable& table_;
    DeputyInjector& injector_;
    JobReport& report_;
    NodeSession& session_;
    OldCopies& old_copies_;
    MigrationRequests& requests_;
    HomeProcfs& procfs_;
    Termination& termination_;
    OutgoingMigration& outgoing_;
};

class Detacher : DetacherDeps, DeputyNames {
public:
    struct Hooks {
        std::function<void()> tell_askers;
        // It is still stopped behind its exec.
        std::function<void(DeputyProcess&)> on_program_at_home;
        std::function<bool(HomePid, HomeTid, std::function<void()> retry)> hold_for_shared_files;
    };

    Detacher(const DetacherDeps& deps, Hooks hooks) : DetacherDeps(deps), hooks_(std::move(hooks)) {}

    void join(MigrationRegistry&);
    void stay_home(Process&, Judgement);
    void settle_at_home(Process&);
    void let_go(Process&);
    void let_go(Thread&);
    void look_for_taken_over();
    bool waits_to_debug(const Thread&, const user_regs_struct&);
    void let_debuggers_go_on();
    void on_first_call(Process&);
    void on_asked_to_end();
    // The node ends or expels its guests. The job goes on at home.
    void leave_node(std::string_view why);
    void let_go_who_is_home();
    bool may_end() const;
    void detach_at_home(Process&);
    void settle_when_home(const Process&);
    void settle_who_is_home();
    Process& take_on(const HeldProcess&);
    Status take_back_residents(HomePid);
    bool is_asked_to_end() const { return asked_to_end_; }
    bool has_left_node() const { return has_left_node_; }
    bool is_to_settle(HomePid pid) const { return to_settle_.contains(pid); }
    void cancel_settling(HomePid pid) { to_settle_.erase(pid); }

private:
    void call_all_home(std::string_view why, std::string_view warning);
    bool enter_call_again(HomeTid);
    bool name_next_tracer(Thread&);
    void let_go_for_debugger(HomePid, const Reason& reason);
    std::vector<HomePid> let_go_of_debugging_family(const Process&, bool is_debugged);
    void exec_again(Process&);

    Hooks hooks_;

    std::set<HomePid> to_settle_;  // These are detached as soon as they are at home, and stay in the job.
    Alarm taken_over_look_{loop_, [this] { look_for_taken_over(); }};
    std::chrono::milliseconds look_again_in_{1};
    std::vector<Debugger> debuggers_;
    bool asked_to_end_ = false, has_left_node_ = false;
    bool privileged_ = may_trace_anybody();
};

}  // namespace omx
