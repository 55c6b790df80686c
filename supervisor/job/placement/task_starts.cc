#include "supervisor/job/placement/task_starts.h"

#include <csignal>

#include "loader/os/task_status.h"
#include "protocol/base/masks.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/checkpoints/families/migrants.h"
#include "supervisor/forwarding/signals/home_threads.h"
#include "supervisor/job/balancing/move_orders.h"
#include "supervisor/job/balancing/node_supervisors.h"
#include "supervisor/job/history/stay_log.h"
#include "supervisor/job/placement/tasks.h"
#include "supervisor/lifecycle/detach/handovers.h"
#include "supervisor/links/node/job_report.h"
#include "supervisor/process/records/process_table.h"

namespace omx {
namespace {

constexpr double kNoticeAgainS = 600;
constexpr uint64_t kStopSignals = bit(SIGSTOP) | bit(SIGTSTP) | bit(SIGTTIN) | bit(SIGTTOU);

// A held process takes no signal. ^Z must not empty the queue, but a shell waits for its own commands to stop.
bool has_urgent_signal(HomePid pid, const TaskStatus& status) {
    auto can_wait =
        status.mask("SigBlk") | status.mask("SigIgn") | bit(SIGCONT) | bit(SIGCHLD) | bit(SIGWINCH) | bit(SIGURG);
    if (getpgid(pid.value) == getpgid(status.pid("PPid").value)) can_wait |= kStopSignals;
    return (status.pending() & ~can_wait) != 0;
}

// A parent that still runs may be waiting for it to stop.
bool is_suspended(const TaskStatus& status) {
    if (!(status.pending() & kStopSignals & ~status.mask("SigBlk") & ~status.mask("SigIgn"))) return false;
    auto state = TaskStatus(status.pid("PPid")).state();
    return state == 't' || state == 'T';
}

// A user wants something of it, or it has to move with others.
bool is_claimed(const DeputyProcess& p) {
    auto activity = p.state.activity();
    return !p.balanced || p.state.is_to_detach() || (activity != Activity::home && activity != Activity::starting);
}

}  // namespace

TaskStarts::TaskStarts(const TaskStartsDeps& deps, Loop::Handler on_look)
    : TaskStartsDeps(deps),
      on_look_(std::move(on_look)),
      queue_(loop_, setup_.daemon,
             {[this] { return supervisors_.barred(monotonic_seconds()); }, std::bind_front(&TaskStarts::go_on, this)}),
      next_look_(loop_, [this] { look(); }) {}

bool TaskStarts::request(Process& p, TaskRequest request) {
    constexpr std::chrono::milliseconds kUsualAnswer{20};
    // Without a timer, nothing would end the wait for a silent daemon.
    if (!request.has_begun && !next_look_.is_set()) request.has_begun = !next_look_.ring_in(pause_ = kUsualAnswer);
    bool is_held = !request.has_begun;
    if (queue_.held().empty()) looked_ = monotonic_seconds();
    queue_.ask(std::move(request));
    if (!is_held) young_[p.pid] = monotonic_seconds();
    if (is_held && p.state.activity() == Activity::home) forks_[p.pid] = p.why;
    return is_held;
}

Destination TaskStarts::destination_of(Process& p) {
    constexpr Destination kHeld{Destination::Kind::undecided};
    if (released_.erase(p.pid) || is_claimed(p)) return queue_.override_verdict(p.pid), Destination();
    auto [request, verdict, asked] = queue_.held().at(p.pid);
    if (!verdict) return kHeld;
    if (verdict->waits) return p.why = verdict->reason, look_soon(), kHeld;
    double now = monotonic_seconds();
    if (verdict->node.empty()) {
        stays_.note_reason({p.pid.value, verdict->bottleneck, verdict->reason});
        if (verdict->overfills && now >= next_warning_) {
            next_warning_ = now + kNoticeAgainS;
            report_.say(fmt::format(
                "process {} ({}) begins although no machine has memory for it, because no other task is at work",
                p.pid.value, printable(request.program)));
        }
        young_[p.pid] = now;
        return queue_.follow_verdict(p.pid), look_soon(), Destination();
    }
    NodeSpec node{.address = verdict->node, .own_user_only = verdict->own_user_only};
    if (auto to = supervisors_.ready_for(node, forks_.contains(p.pid) ? kind_of_migrant(p) : Newcomer::new_program))
        return queue_.follow_verdict(p.pid), Destination{Destination::Kind::node, *to};
    p.why = "it waits for the link to " + verdict->node;
    if (!supervisors_.open_link(node, now)) queue_.ask(std::move(request));
    return kHeld;
}

void TaskStarts::go_on(HomePid pid) {
    auto* p = table_.process(pid);
    if (!queue_.held().contains(pid) || table_.keeps_all_at_home()) return;
    if (p && forks_.contains(pid)) return go_on_with_fork(*p);
    if (p && p->state.is_held_for(Hold::hand_over)) placement_.hand_over(*p);
    // It may have been let go or killed instead.
    p = table_.process(pid);
    if (queue_.held().contains(pid) && !(p && p->state.is_held_for(Hold::hand_over))) forget(pid);
}

void TaskStarts::go_on_with_fork(Process& p) {
    auto pid = p.pid;
    const auto* thread = table_.thread(HomeTid(pid.value));
    const auto* task = tasks_.find(pid);
    if (!thread || thread->call.has_ended() || !task) return forget(pid);
    auto [kind, to] = destination_of(p);
    if (kind == Destination::Kind::undecided) return;
    p.why = std::move(forks_.extract(pid).mapped());
    if (kind == Destination::Kind::node && to == group_.id())
        orders_.leave_at_once(p, true);
    else if (kind == Destination::Kind::node &&
             handovers_.give_stopped(p, to, {.kind = Purpose::Kind::leave, .is_new_fork = true}))
        return;
    go_on_at_home(p, HomeTid(pid.value));
}

void TaskStarts::forget(HomePid pid) {
    queue_.held().contains(pid) ? queue_.end(pid) : queue_.forget(pid);
    forks_.erase(pid), young_.erase(pid), released_.erase(pid);
}

// A look goes through all held tasks, so many of them make it rarer.
void TaskStarts::look_soon() {
    constexpr size_t kTasksPerMs = 100;
    std::chrono::milliseconds soon(1 + queue_.held().size() / kTasksPerMs);
    if (!queue_.held().empty() && (pause_ > soon || !next_look_.is_set())) next_look_.ring_in(pause_ = soon);
}

void TaskStarts::look() {
    constexpr std::chrono::milliseconds kLongestPause{100};
    constexpr double kSignalLookS = 0.1, kSignalLookPerTaskS = 5e-4;
    if (queue_.held().empty()) return;
    next_look_.ring_in(pause_ = std::min(2 * pause_, kLongestPause));
    double now = monotonic_seconds();
    on_look_();
    note_waiting(now);
    queue_.look(newly_asleep(now));
    if (now >= next_signal_look_) {
        next_signal_look_ = now + kSignalLookS + kSignalLookPerTaskS * static_cast<double>(queue_.held().size());
        look_for_signals();
    }
    std::vector<HomePid> due;
    for (const auto& [pid, ticket] : queue_.held()) {
        const auto* p = table_.process(pid);
        if (!p || is_claimed(*p) || released_.contains(pid) || (ticket.verdict && !ticket.verdict->waits))
            due.push_back(pid);
    }
    for (auto pid : due) go_on(pid);
}

void TaskStarts::look_for_signals() {
    for (const auto& [pid, ticket] : queue_.held()) {
        TaskStatus status(pid);
        if (has_urgent_signal(pid, status)) released_.insert(pid);
        if (is_suspended(status) == ticket.request.is_suspended) continue;
        auto request = ticket.request;
        request.is_suspended = !request.is_suspended;
        queue_.renew(std::move(request));
    }
}

// A task that sleeps at once, as most stages of a pipeline do, leaves its CPU to the next.
std::vector<int32_t> TaskStarts::newly_asleep(double now) {
    constexpr double kUnreportedS = 1;
    std::vector<int32_t> asleep;
    std::erase_if(young_, [&](const auto& each) {
        const auto* task = tasks_.find(each.first);
        if (!task || now - each.second > kUnreportedS) return true;
        if (task->children > 0 || TaskStatus(each.first).state() != 'S') return false;
        return asleep.push_back(each.first.value), true;
    });
    return asleep;
}

void TaskStarts::note_waiting(double now) {
    constexpr double kNoticeAfterS = 3;
    double since = std::exchange(looked_, now);
    for (const auto& [pid, ticket] : queue_.held()) {
        const auto& verdict = ticket.verdict;
        if (!verdict || !verdict->waits) continue;
        stays_.note_wait(verdict->bottleneck, now - since);
        if (now - ticket.asked < kNoticeAfterS || now < next_notice_) return;
        next_notice_ = now + kNoticeAgainS;
        return report_.tell_person(fmt::format("process {} ({}) has not begun: {}; `omxsup ps` lists all that wait",
                                               pid.value, printable(ticket.request.program), verdict->reason));
    }
}

}  // namespace omx
