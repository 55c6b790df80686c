#include "supervisor/freezer/automatic_saves.h"

#include <fcntl.h>

#include "loader/os/task_status.h"
#include "protocol/base/masks.h"
#include "protocol/security/hex.h"
#include "supervisor/base/home_clocks.h"
#include "supervisor/base/job_setup.h"
#include "supervisor/freezer/freeze_requests.h"
#include "supervisor/group/supervisor_group.h"
#include "supervisor/host/self_spawn.h"
#include "supervisor/process/deputy_injector.h"
#include "supervisor/process/dispositions.h"
#include "supervisor/process/process_table.h"
#include "supervisor/session/job_report.h"

namespace omx {

AutomaticSaves::AutomaticSaves(JobSetup& setup, Loop& loop, SupervisorGroup& group, ProcessTable& table,
                               JobReport& report, std::function<void()> end_supervisor)
    : setup_(setup),
      loop_(loop),
      group_(group),
      table_(table),
      report_(report),
      end_supervisor_(std::move(end_supervisor)),
      timer_(loop, [this] { start_saver(); }) {
    if (setup.founds_job && setup.saves.every_s) timer_.ring_in(std::chrono::seconds(setup.saves.every_s));
}

AutomaticSaves::~AutomaticSaves() {
    if (saver_) loop_.unwatch_readable(saver_.get());
    on_frozen();
    if (setup_.founds_job && is_on() && !setup_.saves.has_file && KnownProcess::of(setup_.command))
        report_.say(fmt::format("the job will not be saved to {}, because its command runs untraced",
                                printable(setup_.saves.file)));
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

// A sender that has exited may have been of the job, whose own signals must not be left out of a save. But a job
// hardly ever hangs itself up, or ends its own command.
bool AutomaticSaves::is_from_outside(const siginfo_t& info, HomePid receiver) const {
    if (info.si_code == SI_KERNEL) return true;
    if (info.si_code != SI_USER && info.si_code != SI_QUEUE) return false;
    if (!info.si_pid || info.si_uid != getuid()) return true;
    if (job_clocks().time_namespace) return false;  // In a restored job, a sender from outside has no pid.
    HomePid sender(info.si_pid);
    if (table_.process(sender) || group_.supervisor_of(HomeTid(sender.value))) return false;
    return info.si_signo == SIGHUP || receiver == setup_.command || awaits_freeze_ || !TaskStatus(sender).has_ended();
}

bool AutomaticSaves::holds_back(const DeputyThread& t, const siginfo_t& info) {
    if (setup_.saves.file.empty()) return false;
    // A guest has written to a reader that the shutdown has ended already.
    if (info.si_signo == SIGPIPE && !held_.empty()) tell_leader(SaveNotice::command_ends);
    bool is_interrupt = (info.si_signo == SIGINT || info.si_signo == SIGQUIT) && t.process->pid == setup_.command;
    if (auto effect = is_interrupt && is_on() ? disposition(*t.process, info.si_signo) : Disposition::ignored;
        effect != Disposition::ignored) {
        if (effect == Disposition::handled)
            report_.say_for_job(
                fmt::format("the job is interrupted, so it is not saved to {} again", printable(setup_.saves.file)));
        tell_leader(SaveNotice::command_ends);
    }
    if (info.si_signo != SIGTERM && info.si_signo != SIGHUP) return false;
    auto& p = *t.process;
    auto effect = disposition(p, info.si_signo);
    // A handler for SIGHUP may only read a configuration again.
    bool ends = effect == Disposition::fatal || (effect == Disposition::handled && info.si_signo == SIGTERM);
    bool follows_other = effect == Disposition::handled && !held_.empty();
    if (passing_.erase({p.pid, info.si_signo}) || !is_on() || !(ends || follows_other) ||
        !is_from_outside(info, p.pid)) {
        if (ends && p.pid == setup_.command && is_on()) tell_leader(SaveNotice::command_ends);
        return false;
    }
    held_[{p.pid, info.si_signo}] = KnownProcess::of(p.pid).value_or(KnownProcess());
    for (auto& [tid, each] : p.threads)
        if (each->call.is_at_home() && !each->to_stop) each->asleep = asleep(tid), interrupt(*each);
    awaits_freeze_ = true;
    tell_leader(SaveNotice::save_now);
    return true;
}

bool AutomaticSaves::holds_signal_of(HomePid pid) const {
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
    if (notice == SaveNotice::save_now) return start_saver();
    if (notice == SaveNotice::command_ends) return void(is_command_ending_ = true);
    setup_.saves.has_file |= notice == SaveNotice::saved;
    // That save had let the job go on before the signal came.
    if (notice == SaveNotice::saved && std::exchange(awaits_freeze_, false) && is_on())
        return tell_leader(SaveNotice::save_now);
    on_frozen();
    if (std::exchange(is_end_deferred_, false)) end_supervisor_();
}

void AutomaticSaves::on_frozen() {
    awaits_freeze_ = false;
    for (const auto& [signal, process] : std::exchange(held_, {}))
        if (process.is_alive() && kill(process.pid.value, signal.second) == 0) passing_.insert(signal);
}

void AutomaticSaves::on_thaw() {
    for (const auto& [pid, p] : table_.processes())
        for (int signal : {SIGTERM, SIGHUP})
            if (TaskStatus(pid).pending() & bit(signal)) passing_.emplace(pid, signal);
}

void AutomaticSaves::start_saver() {
    if (saver_) return;
    if (!is_on()) return finish(last_failure_);
    std::array<int, 2> ends{};
    if (pipe2(ends.data(), O_CLOEXEC) < 0) return finish(std::strerror(errno));
    UniqueFd ours(ends[0]), theirs(ends[1]);
    SaverOrder order{setup_.identity, RawText(setup_.saves.file), setup_.saves.includes_secrets};
    if (auto started = spawn_self(kSaverArgument, to_bytes(order), std::array{theirs.get()}); !started)
        return finish(started.error().what);
    saver_ = std::move(ours);
    loop_.watch_readable(saver_.get(), [this] { hear_saver(); });
}

void AutomaticSaves::hear_saver() {
    std::array<char, PIPE_BUF> text{};
    if (auto got = read(saver_.get(), text.data(), text.size()); got > 0)
        return void(outcome_.append(text.data(), static_cast<size_t>(got)));
    loop_.unwatch_readable(saver_.get());
    saver_.reset();
    finish(outcome_.empty() ? "its saver has died" : std::exchange(outcome_, {}));
}

// A success is not reported, since the line might change an output file that the save has just recorded.
void AutomaticSaves::finish(const std::string& outcome) {
    bool is_saved = outcome == kSaveSucceeded;
    if (!is_saved && outcome != last_failure_ && why_over().empty())
        report_.say(fmt::format("the job is not saved to {}: {}", printable(setup_.saves.file), outcome));
    last_failure_ = is_saved ? "" : outcome;
    if (setup_.saves.every_s && is_on()) timer_.ring_in(std::chrono::seconds(setup_.saves.every_s));
    auto notice = is_saved ? SaveNotice::saved : SaveNotice::not_saved;
    group_.send_to_all(notice);
    on_notice(notice);
}

}  // namespace omx
