#include "supervisor/job/balancing/balancer_client.h"

#include <algorithm>

#include "loader/os/task_status.h"
#include "protocol/base/clocks.h"
#include "supervisor/links/node/guest_activity.h"

namespace omx {
namespace {

constexpr std::chrono::milliseconds kFirstTick{100}, kTick{400};

}  // namespace

BalancerClient::BalancerClient(Loop& loop, std::string daemon, GuestActivity& activity, Hooks hooks)
    : loop_(loop), daemon_(std::move(daemon)), activity_(activity), hooks_(std::move(hooks)) {
    next_tick_.ring_in(kFirstTick);
    channel_.connect(daemon_);
}

void BalancerClient::tick() {
    next_tick_.ring_in(kTick);
    double now = monotonic_seconds();
    channel_.connect(daemon_);  // The job goes on where it is until a daemon is back.
    sampler_.update(hooks_.processes(), hooks_.call_bytes(), now);
    bool regroups = sampler_.take_regrouping_turn(now);
    auto remote = sampler_.remote_processes();
    // A node that has not answered gets no more questions, and does not hold up the report.
    std::erase_if(questions_, [&](auto& each) { return !std::ranges::binary_search(remote, each.second.first); });
    std::erase_if(answered_, [&](auto& each) { return !std::ranges::binary_search(remote, each.first.first); });
    if (questions_.empty() && !awaits_activity_ && !remote.empty()) {
        awaits_activity_ = true;
        return activity_.refresh([this, regroups] { ask_about_active_guests(regroups); });
    }
    send_report();
}

void BalancerClient::ask_about_active_guests(bool regroups) {
    awaits_activity_ = false;
    const auto remote = sampler_.remote_processes();
    round_began_ = monotonic_seconds();
    for (auto pid : remote) {
        if (regroups && remote.size() > 1 && may_have_changed(pid, ProcFile::maps)) ask_node(pid, ProcFile::maps);
        if (may_have_changed(pid, ProcFile::stat) || !sampler_.was_asleep(pid))
            ask_node(pid, ProcFile::stat);
        else
            sampler_.on_remote_idle(pid, round_began_);
    }
    if (questions_.empty()) return send_report();
    asked_ = round_began_;
}

bool BalancerClient::may_have_changed(HomePid pid, ProcFile file) const {
    const auto last = answered_.find({pid, file});
    return last == answered_.end() || activity_.has_run_since(pid, last->second);
}

void BalancerClient::send_report() {
    auto report = sampler_.report();
    tell({report});
    auto bytes = hooks_.call_bytes();
    float cpu_s = cpu_seconds_at_home(HomePid(getpid()));
    ReportDetails details{sampler_.details(), static_cast<float>(bytes - std::exchange(told_bytes_, bytes)),
                          cpu_s - std::exchange(told_cpu_s_, cpu_s)};
    add_pipes(report, details);
    tell({details});
    hooks_.on_sampled(report, details);
}

// Both list the same processes in the same order. Each program is looked at once.
void BalancerClient::add_pipes(const Report& report, ReportDetails& details) {
    auto known = std::exchange(pipes_, {});
    for (size_t i = 0; i < report.processes.size(); i++) {
        HomePid pid(report.processes[i].pid);
        std::pair key(pid.value, report.processes[i].program);
        auto found = known.find(key);
        details.processes.at(i).pipes = pipes_[key] =
            found == known.end() ? stage_pipes_of(pid, parent_of(pid)) : found->second;
    }
}

void BalancerClient::ask_node(HomePid pid, ProcFile file) {
    if (auto question = hooks_.ask_node(pid, file)) questions_[question] = {pid, file};
}

bool BalancerClient::on_answer(uint64_t question, std::string_view text, uint32_t traps) {
    auto asked = questions_.extract(question);
    if (!asked) return false;
    if (auto since = std::exchange(asked_, std::nullopt)) hooks_.on_echo(monotonic_seconds() - *since);
    auto [pid, file] = asked.mapped();
    answered_[{pid, file}] = round_began_;
    if (file == ProcFile::maps)
        sampler_.on_remote_maps(pid, text);
    else
        sampler_.on_remote_stat(pid, text, monotonic_seconds(), traps);
    if (questions_.empty()) send_report();
    return true;
}

void BalancerClient::on_message(const DaemonMessage& message) {
    const auto* proposal = std::get_if<Proposal>(&message.body);
    if (!proposal) return;
    hooks_.on_proposal(*proposal);
    questions_.clear();  // A node that a process leaves may never answer.
}

}  // namespace omx
