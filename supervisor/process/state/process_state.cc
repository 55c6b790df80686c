#include "supervisor/process/state/process_state.h"

#include <algorithm>

#include "protocol/recorder/flight_recorder.h"

namespace omx {

static bool may_follow(Activity from, Activity to) {
    using enum Activity;
    auto is_one_of = [to](auto... allowed) { return ((to == allowed) || ...); };
    // Another thread may execute a program at any moment.
    if (to == starting) return true;
    switch (from) {
        case home:
            return is_one_of(leaving, handing_over, away);
        case starting:
            return is_one_of(home, away, handing_over);
        case leaving:
            return is_one_of(away, returning, home);
        case away:
            return is_one_of(returning, relaying, checkpointing, recovering);
        case returning:
            return is_one_of(home, away, recovering);
        case relaying:
            return is_one_of(handing_over, away, recovering);
        case checkpointing:
            return is_one_of(away, recovering);
        case recovering:
            return is_one_of(returning, away);
        case handing_over:
            return is_one_of(home, relaying);
    }
    return false;
}

Activity ProcessState::present_activity() const {
    if (is_starting_) return Activity::starting;
    if (is_recovering_) return Activity::recovering;
    if (is_handing_over_) return Activity::handing_over;
    if (migration_ == MigrationKind::outgoing) return Activity::leaving;
    if (migration_ == MigrationKind::relay) return Activity::relaying;
    if (migration_ == MigrationKind::checkpoint) return Activity::checkpointing;
    if (migration_) return Activity::returning;
    return is_remote_ ? Activity::away : Activity::home;
}

ExitStage ProcessState::present_exit_stage() const {
    if (is_exiting_) return ExitStage::exiting;
    // A new program and a recovery outlive the guest.
    bool needs_guest = is_remote_ && !is_starting_ && !is_recovering_;
    if (!held_.empty() || fate_ || (needs_guest && (is_kill_sent_ || is_guest_gone_))) return ExitStage::ending_guest;
    if (core_signal_) return ExitStage::dumping_core;
    return is_core_signal_sent_ ? ExitStage::signalled : ExitStage::none;
}

void ProcessState::update() {
    if (auto before = std::exchange(activity_, present_activity()); before != activity_) {
        if (!may_follow(before, activity_)) record_event(FlightEvent::violation, pid_.value, UINT16_MAX);
        record_event(FlightEvent::activity, pid_.value, std::to_underlying(activity_));
        if (activity_ == Activity::away && goal_ != Goal::none) ask(Next::pursue_goal);
    }
    if (auto before = std::exchange(exit_stage_, present_exit_stage()); before != exit_stage_)
        record_event(FlightEvent::exit_stage, pid_.value, std::to_underlying(exit_stage_));
}

Permission ProcessState::may_begin(Operation operation, const Ties& ties) const {
    return permission_for(operation, {activity_, exit_stage_, goal_, is_remote_, is_in_exec_, is_to_detach(), ties});
}

void ProcessState::begin_program() {
    is_starting_ = true;
    is_in_exec_ = false;
    hold_.reset();
    core_signal_ = 0;
    update();
}

void ProcessState::run_program() {
    is_starting_ = has_outdated_guest_ = false;
    update();
}

void ProcessState::relocate(bool is_remote) {
    is_remote_ = is_remote;
    update();
}

void ProcessState::begin_migration(MigrationKind kind) {
    migration_ = kind;
    if (kind == MigrationKind::outgoing) goal_ = Goal::none, is_to_detach_ = false;
    update();
}

void ProcessState::end_migration() {
    migration_.reset();
    update();
}

void ProcessState::begin_recovery() {
    is_recovering_ = is_guest_gone_ = true;
    is_core_signal_sent_ = false;
    update();
}

void ProcessState::end_recovery() {
    is_recovering_ = false;
    is_guest_gone_ = is_remote_;
    update();
}

void ProcessState::begin_handover() {
    is_handing_over_ = true;
    update();
}

void ProcessState::end_handover() {
    is_handing_over_ = false;
    update();
}

void ProcessState::on_kill_sent() {
    is_kill_sent_ = true;
    update();
}

void ProcessState::on_guest_gone() {
    is_guest_gone_ = true;
    update();
}

void ProcessState::forget_guest() {
    is_kill_sent_ = is_guest_gone_ = has_outdated_guest_ = false;
    update();
}

void ProcessState::on_core_signal_sent() {
    is_core_signal_sent_ = true;
    update();
}

void ProcessState::dump_core(int signal) {
    core_signal_ = signal;
    update();
}

void ProcessState::hold_thread(DyingThread thread) {
    held_.push_back(thread);
    if (thread.signal) fate_ = Fate{.status = thread.signal};
    update();
}

std::vector<DyingThread> ProcessState::release_threads() {
    begin_exit();
    return std::exchange(held_, {});
}

void ProcessState::doom(Fate fate) {
    fate_ = std::move(fate);
    update();
}

void ProcessState::begin_exit() {
    is_exiting_ = true;
    update();
}

void ProcessState::cancel_exit() {
    fate_.reset();
    held_.clear();
    is_exiting_ = false;
    update();
}

void ProcessState::want_home(Reason why) {
    goal_ = Goal::home;
    reason_for_return_ = std::move(why);
    ask(Next::pursue_goal);
}

void ProcessState::set_goal(Goal goal) {
    goal_ = goal;
    if (goal == Goal::home) reason_for_return_ = Cause::asked;
}

void ProcessState::ask(Next kind, HomeTid tid, int status) {
    if (std::ranges::any_of(steps_, [&](const DriverStep& step) { return step.kind == kind && step.tid == tid; }))
        return;
    steps_.push_back({kind, tid, status});
    agenda_.push_back(pid_);
}

std::optional<DriverStep> ProcessState::take_step() {
    if (steps_.empty()) return std::nullopt;
    auto step = steps_.front();
    steps_.erase(steps_.begin());
    return step;
}

}  // namespace omx
