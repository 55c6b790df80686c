#include "supervisor/job/history/stay_log.h"

#include <sys/syscall.h>

#include "loader/os/task_status.h"
#include "loader/tracing/tracee.h"
#include "policy/cluster/program_history.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/base/options/reasons.h"
#include "supervisor/base/slow_io/job_outputs.h"
#include "supervisor/files/procfs/proc_queries.h"
#include "supervisor/job/balancing/program_usage.h"
#include "supervisor/job/summary/timeline.h"
#include "supervisor/links/control/job_status.h"
#include "supervisor/links/group/supervisor_group.h"
#include "supervisor/links/node/guest_activity.h"
#include "supervisor/links/node/job_report.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/programs/policy/job_policy.h"

namespace omx {
namespace {

// A job that has asked for no summary pays for fewer questions.
std::chrono::milliseconds balancer_pause(const JobSetup& setup) {
    return std::chrono::milliseconds(setup.logs_stays ? 700 : 2000);
}

std::chrono::milliseconds node_pause(const JobSetup& setup) {
    return std::chrono::milliseconds(setup.logs_stays ? 700 : 30'000);
}

// Another thread's exec, as in Apptainer, also ends the main thread. It has the status 0 then.
bool ends_its_process(const DeputyThread& t) {
    const bool is_main = t.tid.value == t.process->pid.value;
    user_regs_struct regs{};
    unsigned long status = 0;
    if (t.process->threads.size() == 1 || !tracee::registers(t.tid, regs)) return is_main;
    if (regs.orig_rax == SYS_exit_group) return true;
    return is_main && regs.orig_rax != SYS_exit && (!tracee::event_message(t.tid, status) || status != 0);
}

}  // namespace

StayLog::StayLog(const StayLogDeps& deps)
    : StayLogDeps(deps), summary_(monotonic_seconds(), setup_.timeline_file.valid()) {}

void StayLog::join(MigrationRegistry& registry) {
    auto resume = [this](Process& p, Resumption how) {
        bool is_move = how == Resumption::left_home || how == Resumption::came_home || how == Resumption::moved_on;
        if (is_move || how == Resumption::started_on_node) begin_stay(p, is_move);
    };
    auto forget = [this](Process& p, ProgramEnd how) {
        if (how == ProgramEnd::exit) end(p);
    };
    auto load = [this](Process& p, Parcel&) {
        if (!p.state.is_remote()) begin(p);
    };
    registry.add({.resume = resume,
                  .load = load,
                  .inherit = [this](Process&, Process& child) { begin(child); },
                  .forget = forget});
}

void StayLog::begin_stay(Process& p, bool follows_move) {
    auto program = setup_.logs_stays ? std::string(TaskStatus(p.pid).name()) : "";
    auto node = p.state.is_remote() ? setup_.node_name : "";
    if (auto open = open_.find(p.pid);
        open != open_.end() && open->second.program == program && open->second.node == node)
        return;
    end(p);
    open_[p.pid] = {.pid = p.pid,
                    .program = program,
                    .node = node,
                    .began = monotonic_seconds(),
                    .cpu_s = cpu_seconds_of(p),
                    .follows_move = follows_move,
                    .calls = p.calls,
                    .node_cpus = setup_.node_cpus};
    if (!p.state.is_remote() && p.balanced && !next_question_.is_set()) next_question_.ring_in(balancer_pause(setup_));
    if (p.state.is_remote() && !next_sample_.is_set()) next_sample_.ring_in(node_pause(setup_));
}

void StayLog::end(Process& p) {
    auto entry = open_.extract(p.pid);
    if (!entry) return;
    votes_.erase(p.pid);
    auto stay = up_to_now(p, std::move(entry.mapped()));
    seen_cpu_s_.erase(p.pid);
    note_peak(p, stay);
    group_.is_leader() ? summary_.add(stay) : group_.send(kLeader, std::move(stay));
}

Stay StayLog::up_to_now(Process& p, Stay stay) {
    stay.ended = monotonic_seconds();
    auto seen = seen_cpu_s_.find(p.pid);
    stay.cpu_s = std::max({stay.cpu_s, cpu_seconds_of(p), seen == seen_cpu_s_.end() ? 0 : seen->second}) - stay.cpu_s;
    stay.calls = p.calls - std::min(p.calls, stay.calls);
    if (stay.node.empty()) std::tie(stay.reason, stay.bottleneck) = reason_for(p, stay);
    return stay;
}

// Most processes of a script are too short to have touched much memory, and are spared the look.
void StayLog::note_peak(const Process& p, const Stay& stay) {
    constexpr float kLeastCpuS = 0.003F;
    bool looks = stay.node.empty() && (stay.cpu_s >= kLeastCpuS || !report_.tally().peak_bytes());
    uint64_t at_home = 0;
    for (auto each = p.threads.begin(); looks && !at_home && each != p.threads.end(); ++each)
        at_home = TaskStatus(each->first).number("VmHWM").value_or(0);
    report_.note({JobEvent::Kind::peak_memory, std::max(at_home, p.usage.peak_kib())});
}

void StayLog::describe(JobStatus& status) {
    JobSummary so_far(0, false);
    so_far.add_totals(summary_.totals());
    for (const auto& [pid, stay] : open_) {
        auto* p = table_.process(pid);
        if (!p) continue;
        auto used = up_to_now(*p, stay);
        note_peak(*p, used);
        if (stay.node.empty()) {
            so_far.add(used);
        } else {
            status.guests.push_back({pid, stay.cpu_s, used.calls});
            ask_for_peak(pid);
        }
    }
    status.tally = report_.tally();
    status.totals = so_far.totals();
    status.node_cpus = setup_.node_cpus;
}

const JobSummary& StayLog::close() {
    group_.hear();
    flush();
    return summary_;
}

std::pair<std::string, Bottleneck> StayLog::reason_for(Process& p, const Stay& stay) {
    bool has_own_reason = !p.state.is_remote() && !p.why.text.empty() && p.why.cause != Cause::began_here &&
                          p.why.cause != Cause::about_to_begin;
    // The balancer knows why a process that has come home does not leave again.
    if (has_own_reason && (!p.balanced || stay.bottleneck == Bottleneck::unknown))
        return {p.why.text, p.balanced && stay.follows_move ? Bottleneck::calls : Bottleneck::rules};
    if (p.steering.locked) return {"it was locked", Bottleneck::rules};
    if (stay.cpu_s < ProgramHistory::kMinCpuS)
        return {"its processes were too short to gain by a move", Bottleneck::short_tasks};
    if (auto rules = policy_.for_balancer(p); !rules.stays.empty()) return {rules.stays, Bottleneck::rules};
    return {stay.reason.empty() ? "nothing was known yet of how long its programs run" : stay.reason, stay.bottleneck};
}

// The last process of a crowd has a CPU of its own, which says nothing about most of its stay.
void StayLog::note_reason(const HomeReason& said) {
    auto found = open_.find(HomePid(said.pid));
    if (found == open_.end() || said.reason.empty()) return;
    auto& stay = found->second;
    votes_[stay.pid] += said.bottleneck == stay.bottleneck || stay.bottleneck == Bottleneck::unknown ? 1 : -1;
    if (votes_[stay.pid] > 0 && stay.bottleneck != Bottleneck::unknown) return;
    votes_[stay.pid] = 1;
    stay.reason = said.reason, stay.bottleneck = said.bottleneck;
}

// Only the balancer knows why a running process does not move.
void StayLog::ask_balancer() {
    constexpr size_t kMaxQuestions = 16;
    constexpr float kLeastCpuS = 0.3F;
    if (auto socket = daemon_ ? UniqueFd() : connect_to_daemon(setup_.daemon).value_or(UniqueFd())) {
        auto on_answer = [this](const DaemonMessage& answer) {
            if (const auto* said = std::get_if<HomeReason>(&answer.body)) unanswered_--, note_reason(*said);
        };
        daemon_.emplace(std::move(socket), loop_, on_answer, [this] { unanswered_ = 0, daemon_.reset(); });
    }
    for (const auto& [pid, stay] : open_) {
        const auto* p = table_.process(pid);
        if (!p || p->state.is_remote() || !p->balanced) continue;
        if (!next_question_.is_set()) next_question_.ring_in(balancer_pause(setup_));
        if (!daemon_ || unanswered_ >= kMaxQuestions) return;
        if (cpu_seconds_of(*p) - stay.cpu_s < kLeastCpuS) continue;
        unanswered_++;
        daemon_->send({HomeReason{pid.value}});
    }
}

// A node tells a guest's CPU time at the end of its stay, but not if it dies.
void StayLog::ask_node() {
    if (std::ranges::all_of(open_, [](const auto& each) { return each.second.node.empty(); })) return;
    next_sample_.ring_in(node_pause(setup_));
    if (std::exchange(awaits_activity_, true)) return;
    activity_.refresh([this, now = monotonic_seconds()] {
        awaits_activity_ = false;
        ask_about_active_guests(std::exchange(sampled_at_, now));
    });
}

void StayLog::ask_about_active_guests(double since) {
    for (const auto& [pid, stay] : open_) {
        if (stay.node.empty() || !activity_.has_run_since(pid, since)) continue;
        ask_for_peak(pid);
        queries_.ask_cpu_time(pid, [this, guest = pid, began = stay.began](double seconds) {
            if (auto open = open_.find(guest); open != open_.end() && open->second.began == began)
                seen_cpu_s_[guest] = std::max(seen_cpu_s_[guest], static_cast<float>(seconds));
        });
    }
}

void StayLog::ask_for_peak(HomePid guest) {
    queries_.ask({.task = HomeTid(guest.value), .file = ProcFile::status}, false,
                 [this](const std::optional<std::string>& text) {
                     if (auto kib = field_number(text.value_or(""), "VmHWM"))
                         report_.note({JobEvent::Kind::peak_memory, *kib});
                 });
}

void StayLog::flush() {
    for (const auto& [pid, p] : table_.processes())
        if (open_.contains(pid)) end(*p), begin(*p);
}

void StayLog::on_thread_ending(DeputyThread& t) {
    auto& p = *t.process;
    if (p.state.is_in_exec() || !ends_its_process(t)) return;
    end(p);
    if (!setup_.logs_stays || p.pid != setup_.command) return;
    if (!group_.is_leader()) flush();
    group_.ask_all(Notice::flush_stays);
    group_.is_leader() ? write() : void(group_.ask(std::array{kLeader}, Notice::write_summary));
}

void StayLog::write() {
    if (!setup_.logs_stays || !group_.is_leader() || std::exchange(is_written_, true)) return;
    flush();
    double now = monotonic_seconds();
    if (setup_.timeline_file) {
        auto written = write_output(setup_.timeline_file.get(), timeline_svg(summary_, setup_.hello.command, now),
                                    "can't write the picture of --timeline", setup_.messages.get());
        if (!written) report_.say(written.error().what);
    }
    if (!setup_.prints_summary) return;
    for (const auto& line : summary_.lines(now)) report_.say(line);
    for (const auto& line : describe_losses(report_.tally().losses(), report_.tally().lost())) report_.say(line);
}

}  // namespace omx
