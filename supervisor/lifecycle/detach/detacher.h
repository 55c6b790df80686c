// Keeps programs at home and detaches from them. It owns the processes and debuggers that wait for a detach, and
// whether the supervisor is to end. It may call the services and the other core components.
#pragma once
#include <functional>
#include <vector>

#include "supervisor/process/records/deputies.h"

namespace omx {

struct HeldProcess;

struct DetacherDeps {
    const JobSetup& setup_;
    Loop& loop_;
    JobStats& stats_;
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
    Process& take_on(const HeldProcess&);
    bool is_asked_to_end() const { return asked_to_end_; }
    bool has_left_node() const { return has_left_node_; }

private:
    void call_all_home(std::string_view why, std::string_view warning);
    bool enter_call_again(HomeTid);
    bool name_next_tracer(Thread&);
    void let_go_for_debugger(HomePid, const Reason& reason);
    std::vector<HomePid> let_go_of_debugging_family(const Process&, bool is_debugged);
    void exec_again(Process&);

    Hooks hooks_;

    Alarm taken_over_look_{loop_, [this] { look_for_taken_over(); }};
    std::chrono::milliseconds look_again_in_{1};
    std::vector<Debugger> debuggers_;
    bool asked_to_end_ = false, has_left_node_ = false;
};

}  // namespace omx
