#include "supervisor/saving/freeze/automatic_saves.h"

#include <poll.h>
#include <sys/socket.h>

#include <climits>

#include "loader/os/local_files.h"
#include "loader/os/mount_kinds.h"
#include "loader/os/task_status.h"
#include "protocol/base/masks.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/base/os/home_clocks.h"
#include "supervisor/links/group/supervisor_group.h"
#include "supervisor/links/node/job_report.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/process/records/dispositions.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/saving/file/save_header.h"

namespace omx {
namespace {

bool has_broken_output(HomePid pid) {
    return std::ranges::any_of(std::array{STDOUT_FILENO, STDERR_FILENO}, [&](int number) {
        struct stat facts{};
        if (!cached_stat(fmt::format("/proc/{}/fd/{}", pid.value, number), facts) ||
            !(S_ISFIFO(facts.st_mode) || S_ISSOCK(facts.st_mode)))
            return false;
        auto stream = get_descriptor(HomeTid(pid.value), number);
        pollfd other_end{stream.get(), 0, 0};
        return poll(&other_end, 1, 0) > 0;
    });
}

}  // namespace

AutomaticSaves::AutomaticSaves(const AutomaticSavesDeps& deps, std::function<void()> end_supervisor)
    : AutomaticSavesDeps(deps),
      end_supervisor_(std::move(end_supervisor)),
      timer_(loop_, [this] { start_saver(); }),
      checks_({setup_, loop_, group_, table_, report_, queries_}) {
    if (setup_.founds_job && setup_.saves.every_s) timer_.ring_in(std::chrono::seconds(setup_.saves.every_s));
}

AutomaticSaves::~AutomaticSaves() {
    release_file_at_end();
    if (saver_) loop_.unwatch_readable(saver_.get());
    on_frozen();
    // At a shutdown the line might change an output that the last save has recorded.
    bool has_last_save = has_met_signal_ && setup_.saves.has_file;
    if (setup_.founds_job && is_on() && !has_last_save && KnownProcess::of(setup_.command))
        report_.say(fmt::format(
            "the job will not be saved to {} from now on, because its command runs untraced or in another job",
            printable(setup_.saves.file)));
}

void AutomaticSaves::release_file_at_end() {
    if (setup_.saves.file.empty() || why_over().empty()) return;
    checks_.stop();
    const auto& tally = report_.tally();
    if (!tally.wait_status() || !setup_.founds_job || std::exchange(has_released_file_, true)) return;
    auto claim = std::move(setup_.save_claim);
    int status = tally.wait_status().value_or(0);
    // A signal may have ended a worker, and the command with it.
    bool is_by_signal = status == 0 ? has_met_signal_ && is_command_ending_ : has_met_signal_ || is_command_ending_;
    bool is_cut_short = is_by_signal || tally.is_cancelled() || tally.is_killed() || tally.lost() ||
                        fate_by_status(status) == JobFate::ran_on;
    if (!is_cut_short)
        std::ignore = spawn_saver(setup_, SaverOrder::Task::mark_finished, {}, {claim.get(), saver_.get()});
}

std::string_view AutomaticSaves::why_over() const {
    const auto& tally = report_.tally();
    if (tally.lost()) return "it has lost a process";
    bool is_ending = is_command_ending_ || tally.is_cancelled() || tally.is_killed() || tally.wait_status();
    return is_ending ? "it is ending" : "";
}

bool AutomaticSaves::is_on() const {
    return !setup_.saves.file.empty() && why_over().empty() && (group_.is_leader() || group_.leader());
}

void AutomaticSaves::on_exit(HomePid pid) {
    if (!setup_.saves.file.empty()) (group_.rows().empty() ? exits_ : group_.rows()[group_.id()].exits).add(pid);
}

// The job's own signals must not be left out of a save, even if their sender has exited.
bool AutomaticSaves::is_from_outside(const siginfo_t& info) const {
    if (info.si_code == SI_KERNEL) return true;
    if (info.si_code != SI_USER && info.si_code != SI_QUEUE) return false;
    if (!info.si_pid || info.si_uid != getuid()) return true;
    if (job_clocks().time_namespace) return false;  // In a restored job, a sender from outside has no pid.
    HomePid sender(info.si_pid);
    if (table_.process(sender) || group_.supervisor_of(HomeTid(sender.value))) return false;
    auto has_seen_exit = [&](const SupervisorRow& row) { return row.exits.contains(sender); };
    return !TaskStatus(sender).has_ended() ||
           (!exits_.contains(sender) && std::ranges::none_of(group_.rows(), has_seen_exit));
}

void AutomaticSaves::give_up(std::string_view reason) {
    report_.say_for_job(fmt::format("{}, so it is not saved to {} again", reason, printable(setup_.saves.file)));
    tell_leader(SaveNotice::command_ends);
}

void AutomaticSaves::stop(DeputyProcess& p) {
    if (p.state.is_remote() && !p.homecoming && !p.departure && session_.is_up() &&
        stopped_guests_.insert(p.pid).second)
        link_.send(FrameType::freeze, 0, FreezeFrame{p.pid, true});
    for (auto& [tid, each] : p.threads)
        if (each->call.is_at_home() && !each->to_stop) each->asleep = asleep(tid), interrupt(*each);
}

void AutomaticSaves::release_guest(HomePid pid) {
    const auto* p = stopped_guests_.erase(pid) ? table_.process(pid) : nullptr;
    if (p && p->state.is_remote() && !p->stopped && session_.is_up())
        link_.send(FrameType::freeze, 0, FreezeFrame{pid, false});
}

bool AutomaticSaves::holds_back(const DeputyThread& t, const siginfo_t& info) {
    if (!is_on()) return false;
    auto& p = *t.process;
    int signal = info.si_signo;
    // A shutdown may end the reader first.
    if (signal == SIGPIPE && (!held_.empty() || has_broken_output(setup_.command)))
        give_up("the job has met a broken output");
    if (signal == SIGINT || signal == SIGQUIT) tell_leader(SaveNotice::interrupted);
    bool is_interrupt = (signal == SIGINT || signal == SIGQUIT) && p.pid == setup_.command;
    if (!is_interrupt && signal != SIGTERM && signal != SIGHUP) return false;
    // Even for SIGHUP most handlers clean up and exit, as those of make, sort and Java do.
    auto effect = disposition(p, signal);
    bool is_passing = passing_.erase({p.pid, signal});
    if (effect == Disposition::ignored) return false;
    if (is_interrupt && effect == Disposition::handled) return give_up("the job is interrupted"), false;
    if (is_interrupt || is_passing || !is_from_outside(info)) {
        bool may_be_reload = signal == SIGHUP && effect == Disposition::handled && !is_passing;
        if (p.pid == setup_.command && !may_be_reload) tell_leader(SaveNotice::command_ends);
        return false;
    }
    held_[{p.pid, signal}] = KnownProcess::of(p.pid).value_or(KnownProcess());
    // It stops before a saver comes, and a migration must not find its threads at rest. The freezer ends this.
    table_.keep_all_at_home(true);
    if (!is_between_tries_) stop(p);
    awaits_freeze_ = true;
    tell_leader(SaveNotice::save_now);
    return true;
}

bool AutomaticSaves::holds_signal_of(HomePid pid) const {
    if (is_between_tries_) return false;
    return pid.value ? held_.contains({pid, SIGTERM}) || held_.contains({pid, SIGHUP}) : !held_.empty();
}

bool AutomaticSaves::defers_end() {
    if (is_end_deferred_) return true;  // systemd sends SIGHUP after SIGTERM.
    if (!is_on()) return false;
    is_end_deferred_ = awaits_freeze_ = true;
    tell_leader(SaveNotice::save_now);
    return true;
}

void AutomaticSaves::tell_leader(SaveNotice notice) {
    is_command_ending_ |= notice == SaveNotice::command_ends;
    group_.is_leader() ? on_notice(notice) : group_.send(kLeader, notice);
}

void AutomaticSaves::on_notice(SaveNotice notice) {
    if (notice == SaveNotice::check_guests) return checks_.check_guests();
    has_met_signal_ |= notice == SaveNotice::save_now || notice == SaveNotice::interrupted;
    if (notice == SaveNotice::interrupted) return;
    if (notice == SaveNotice::save_now) {
        if (is_on() && report_.tally().is_partial())
            give_up("a part of the job has run untraced, and the signal may have ended that");
        checks_.forget_obstacles();
        return start_saver();
    }
    if (notice == SaveNotice::command_ends) return void(is_command_ending_ = true);
    setup_.saves.has_file |= notice == SaveNotice::saved;
    // That save had let the job go on before the signal came.
    if (notice == SaveNotice::saved && std::exchange(awaits_freeze_, false) && is_on())
        return tell_leader(SaveNotice::save_now);
    on_frozen();
    // Others may die of their signals before the command has taken its own.
    if (passing_.contains({setup_.command, SIGTERM}) || passing_.contains({setup_.command, SIGHUP}))
        tell_leader(SaveNotice::command_ends);
    if (std::exchange(is_end_deferred_, false)) end_supervisor_();
}

void AutomaticSaves::on_frozen() {
    awaits_freeze_ = is_between_tries_ = false;
    for (const auto& [signal, process] : std::exchange(held_, {})) {
        if (process.is_alive() && kill(process.pid.value, signal.second) == 0) passing_.insert(signal);
        release_guest(signal.first);
    }
}

void AutomaticSaves::on_thaw(bool tries_again) {
    is_between_tries_ = tries_again;
    if (tries_again) return passing_.clear();
    for (const auto& [pid, p] : table_.processes())
        for (int signal : {SIGTERM, SIGHUP})
            if (TaskStatus(pid).pending() & bit(signal)) passing_.emplace(pid, signal);
}

void AutomaticSaves::start_saver() {
    if (saver_) return;
    if (!is_on()) return finish();
    auto saver = spawn_saver(setup_, SaverOrder::Task::save);
    if (!saver) {
        outcome_ = saver.error().what;
        say_outcome();
        return finish();
    }
    saver_ = std::move(*saver);
    loop_.watch_readable(saver_.get(), [this] { hear_saver(); });
}

void AutomaticSaves::hear_saver() {
    std::array<char, PIPE_BUF> text{};
    if (auto got = read(saver_.get(), text.data(), text.size()); got > 0) {
        outcome_.assign(text.data(), static_cast<size_t>(got));
        say_outcome();
        return void(shutdown(saver_.get(), SHUT_WR));
    }
    loop_.unwatch_readable(saver_.get());
    saver_.reset();
    if (outcome_.empty()) outcome_ = "its saver has died", say_outcome();
    finish();
}

void AutomaticSaves::say_outcome() {
    if (!outcome_.starts_with(kSaveSucceeded)) return why_over().empty() ? checks_.on_failed_save(outcome_) : void();
    checks_.forget_obstacles();
    if (outcome_ == kSaveSucceeded) return;
    // The line must overwrite nothing in an output that the save has just recorded.
    lseek(setup_.messages.get(), 0, SEEK_END);
    report_.say(outcome_.substr(kSaveSucceeded.size()));
}

void AutomaticSaves::finish() {
    bool is_saved = std::exchange(outcome_, {}).starts_with(kSaveSucceeded);
    if (setup_.saves.every_s && is_on()) timer_.ring_in(std::chrono::seconds(setup_.saves.every_s));
    auto notice = is_saved ? SaveNotice::saved : SaveNotice::not_saved;
    group_.send_to_all(notice);
    on_notice(notice);
}

}  // namespace omx
