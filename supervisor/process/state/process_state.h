// The life of one process at home: what it is doing, how far its exit has got, and what has been requested for it
// (docs/internals/architecture.md has the diagram). It does no I/O and knows no component. Others tell it what has
// happened, and ask it what may happen next.
//
// As in DeputyCall, a transition that the diagram lacks is recorded as a violation and still applied.
#pragma once
#include <deque>
#include <optional>
#include <utility>
#include <vector>

#include "protocol/migration/migration_state.h"
#include "supervisor/process/state/judgement.h"
#include "supervisor/process/state/permission.h"

namespace omx {

// The processes that have a step for the ProcessDriver.
using Agenda = std::deque<HomePid>;

// Work that a component leaves to a higher one.
enum class Next : uint8_t {
    pursue_goal,         // Its goal is new, or may have become possible.
    collect,             // The thread's deputy has finished its calls during a migration.
    continue_migration,  // Something that a migration from the node may have waited for is over.
    finish_errand,       // The leading thread of that migration has done a piece of its work.
    finish_clone,        // Of that thread.
    finish_undo,
    start_queued_call,  // What has held up the thread's next call is over.
    use_idle_deputy,
    watch_errands,  // Its deputy has slow work left.
    replay_stop,    // The thread is still in the stop with this status.
    detach_thread,
    release_held,
    kill_guest,
    place_program,
};

struct DriverStep {
    Next kind = Next::pursue_goal;
    HomeTid tid;
    int status = 0;
};

// A thread that is held at a fatal signal, or with 0 at its exit, until nothing of its guest runs.
struct DyingThread {
    HomeTid tid;
    int signal = 0;
};

// How a deputy is to end when it can: with a line, or else with this wait status.
struct Fate {
    std::optional<std::string> line;
    int status = 0;
};

class ProcessState {
public:
    ProcessState(HomePid pid, Agenda& agenda) : pid_(pid), agenda_(agenda) {}

    // Events of a new program.
    void begin_exec() { is_in_exec_ = true; }
    void cancel_exec() { is_in_exec_ = false; }
    void begin_program();
    void hold_program(Judgement why) { hold_ = std::move(why); }
    std::optional<Judgement> release_program() { return std::exchange(hold_, std::nullopt); }
    // Calls that still arrive are from threads that the exec has ended.
    void outdate_guest() { has_outdated_guest_ = true; }
    void run_program();

    // Events of a move. DeputyProcess sends the first three, together with the records that belong to them.
    void relocate(bool is_remote);
    void begin_migration(MigrationKind);
    void end_migration();
    void begin_recovery();
    void end_recovery();
    void begin_handover();
    void end_handover();

    // Events of the guest.
    void on_kill_sent();
    void on_guest_gone();
    // What is left on the node is OldCopies' business, and the next guest is a new one.
    void forget_guest();

    // Events of the exit.
    void on_core_signal_sent();
    // With 0, the process has set a handler in the last moment.
    void dump_core(int signal);
    void hold_thread(DyingThread);
    std::vector<DyingThread> release_threads();
    void doom(Fate);
    void begin_exit();
    // An exec has ended the threads that were to exit.
    void cancel_exit();

    // Requests. The goal `home` lasts at home, where it keeps the process's next programs and children too.
    void want_home(Reason);
    void set_goal(Goal);
    void want_detach() { is_to_detach_ = true; }
    void cancel_detach() { is_to_detach_ = false; }
    void call_off_return(bool is_called_off = true) { is_called_off_ = is_called_off; }
    void ask(Next, HomeTid = {}, int status = 0);
    std::optional<DriverStep> take_step();

    // Questions.
    [[nodiscard]] Permission may_begin(Operation, const Ties&) const;
    [[nodiscard]] Activity activity() const { return activity_; }
    [[nodiscard]] ExitStage exit_stage() const { return exit_stage_; }
    [[nodiscard]] Goal goal() const { return goal_; }
    [[nodiscard]] const Reason& reason_for_return() const { return reason_for_return_; }
    [[nodiscard]] bool is_remote() const { return is_remote_; }
    [[nodiscard]] bool is_in_exec() const { return is_in_exec_; }
    [[nodiscard]] bool is_recovering() const { return is_recovering_; }
    [[nodiscard]] bool is_handing_over() const { return is_handing_over_; }
    [[nodiscard]] bool is_held_at_exec() const { return hold_.has_value(); }
    [[nodiscard]] bool is_held_for(Hold hold) const { return hold_ && hold_->hold == hold; }
    [[nodiscard]] bool has_outdated_guest() const { return has_outdated_guest_; }
    [[nodiscard]] bool is_kill_sent() const { return is_kill_sent_; }
    [[nodiscard]] bool is_guest_gone() const { return is_guest_gone_; }
    [[nodiscard]] bool has_guest() const { return is_remote_ && !is_guest_gone_; }
    // Nothing can keep it from ending any more.
    [[nodiscard]] bool is_ending() const { return exit_stage_ >= ExitStage::ending_guest; }
    [[nodiscard]] bool is_exiting() const { return is_exiting_; }
    [[nodiscard]] bool holds_threads() const { return !held_.empty(); }
    [[nodiscard]] bool is_core_signal_sent() const { return is_core_signal_sent_; }
    [[nodiscard]] int core_signal() const { return core_signal_; }
    [[nodiscard]] std::optional<Fate> fate() const { return fate_; }
    [[nodiscard]] bool is_wanted_home() const { return goal_ == Goal::home; }
    [[nodiscard]] bool is_return_called_off() const { return is_called_off_; }
    [[nodiscard]] bool is_to_detach() const { return is_to_detach_; }

private:
    void update();
    [[nodiscard]] Activity present_activity() const;
    [[nodiscard]] ExitStage present_exit_stage() const;

    HomePid pid_;
    Agenda& agenda_;

    // Activities nest: a process may execute a program during a handover, and lose its guest during a migration.
    Activity activity_ = Activity::home;
    bool is_remote_ = false, is_starting_ = false, is_recovering_ = false, is_handing_over_ = false;
    std::optional<MigrationKind> migration_;
    std::optional<Judgement> hold_;
    bool is_in_exec_ = false, has_outdated_guest_ = false;

    ExitStage exit_stage_ = ExitStage::none;
    bool is_kill_sent_ = false, is_guest_gone_ = false, is_core_signal_sent_ = false, is_exiting_ = false;
    int core_signal_ = 0;
    std::vector<DyingThread> held_;
    std::optional<Fate> fate_;

    Goal goal_ = Goal::none;
    Reason reason_for_return_;
    bool is_to_detach_ = false;
    bool is_called_off_ = false;
    std::vector<DriverStep> steps_;
};

}  // namespace omx
