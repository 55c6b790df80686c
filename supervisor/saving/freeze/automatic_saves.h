// The saves of `run --save-to`: periodic ones, and one before a signal from outside ends the job
// (docs/internals/saving.md#automatic-saves). It owns the signals that wait for a save, and in the leader the timer,
// the saver's socket and the claim to the file. It may call the services.
#pragma once
#include <csignal>
#include <map>
#include <set>

#include "protocol/event/alarm.h"
#include "supervisor/links/group/group_messages.h"
#include "supervisor/links/group/recent_exits.h"
#include "supervisor/saving/freeze/save_checks.h"

namespace omx {

struct DeputyProcess;
struct DeputyThread;
class Link;
class NodeSession;

struct AutomaticSavesDeps {
    JobSetup& setup_;
    Loop& loop_;
    Link& link_;
    SupervisorGroup& group_;
    ProcessTable& table_;
    JobReport& report_;
    NodeSession& session_;
    ProcQueries& queries_;
};

class AutomaticSaves : AutomaticSavesDeps {
public:
    AutomaticSaves(const AutomaticSavesDeps&, std::function<void()> end_supervisor);
    ~AutomaticSaves();
    AutomaticSaves(const AutomaticSaves&) = delete;
    AutomaticSaves& operator=(const AutomaticSaves&) = delete;

    // True if the signal must not be delivered now. It is sent again when the job has been saved.
    bool holds_back(const DeputyThread&, const siginfo_t&);
    // With pid 0, of any process. Such a process stops at once, since its pipes and its terminal are about to fail.
    [[nodiscard]] bool holds_signal_of(HomePid) const;
    // Once it has been called home, its node stops it. A program that is still being loaded has to run for that.
    void release_guest(HomePid);
    // True if a signal that tells the supervisor to exit has to wait for a save.
    bool defers_end();
    void on_notice(SaveNotice);
    // The saver finds the signals that were held back pending, and they are delivered after the save.
    void on_frozen();
    // If the saver tries again, the signals are held back once more, but their processes run.
    void on_thaw(bool tries_again);
    void on_exit(HomePid);
    void on_obstacle(const std::string& reason) { checks_.on_obstacle(reason); }
    // In each turn of the loop. Once the command has ended, another job may have the file.
    void release_file_at_end();
    // Why a further save would replace a good one by that of a broken job, or empty.
    [[nodiscard]] std::string_view why_over() const;

private:
    using Signal = std::pair<HomePid, int>;
    [[nodiscard]] bool is_on() const;
    [[nodiscard]] bool is_from_outside(const siginfo_t&) const;
    void stop(DeputyProcess&);
    void give_up(std::string_view reason);
    void say_outcome();
    void tell_leader(SaveNotice);
    void start_saver();
    void hear_saver();
    void finish();

    std::function<void()> end_supervisor_;

    std::map<Signal, KnownProcess> held_;
    std::set<Signal> passing_;
    std::set<HomePid> stopped_guests_;
    RecentExits exits_;  // For the time before it has a row.
    bool is_between_tries_ = false, awaits_freeze_ = false, is_end_deferred_ = false, is_command_ending_ = false;
    bool has_met_signal_ = false, has_released_file_ = false;
    Alarm timer_;
    UniqueFd saver_;
    std::string outcome_;
    SaveChecks checks_;
};

}  // namespace omx
