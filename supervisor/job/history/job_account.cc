#include "supervisor/job/history/job_account.h"

#include <sys/ioctl.h>

#include <algorithm>

#include "loader/os/cpu_usage.h"
#include "loader/os/process_locks.h"
#include "loader/os/task_stat.h"
#include "protocol/base/pidfd.h"
#include "protocol/security/hex.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/base/os/home_clocks.h"
#include "supervisor/job/history/job_history.h"
#include "supervisor/job/history/stay_log.h"
#include "supervisor/links/control/control.h"
#include "supervisor/links/node/job_report.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/programs/policy/job_policy.h"
#include "supervisor/saving/file/saved_files.h"

namespace omx {
namespace {

// For a process that has exited untraced. /proc tells it until the parent has waited, and Linux 6.15 afterwards.
std::optional<int> untraced_wait_status(HomePid pid, const UniqueFd& pidfd) {
    constexpr int kWaitChannelField = 35, kExitCodeField = 52;
    TaskStat stat(read_unless_locked(HomeTid(pid.value), "stat"));
    // The kernel hides both fields from a reader that may not trace the process.
    bool is_zombie = send_signal(pidfd.get(), 0);
    if (is_zombie && stat[kWaitChannelField]) return static_cast<int>(stat[kExitCodeField]);
    constexpr uint64_t kExitInfo = 1 << 3;
    struct {
        uint64_t mask = kExitInfo;
        std::array<uint32_t, 13> ids{};
        int32_t wait_status = 0;
    } info;
    bool is_told = ioctl(pidfd.get(), _IOWR(0xff, 11, decltype(info)), &info) == 0 && (info.mask & kExitInfo);
    return is_told ? std::optional(info.wait_status) : std::nullopt;
}

}  // namespace

void add_summary(JobRecord& job, const JobSummary& summary) {
    for (const auto& [node, cpu_s] : summary.cpu_s_by_node()) {
        auto cpu_ms = static_cast<uint64_t>(std::llround(cpu_s * 1000));
        job.machines.push_back({node.empty() ? "home" : node, cpu_ms});
        job.cpu_ms += cpu_ms;
    }
    std::ranges::stable_sort(job.machines, std::greater(), &JobRecord::Machine::cpu_ms);
    job.machine_count = job.machines.size();
    job.machines.resize(std::min(job.machines.size(), JobRecord::kMaxMachines));
    if (job.machine_count) job.summary = summary.lines(summary.began() + static_cast<double>(job.elapsed_ms) / 1000);
}

JobAccount::JobAccount(const JobAccountDeps& deps, std::function<bool(HomePid)> is_waiting)
    : JobAccountDeps(deps), is_waiting_(std::move(is_waiting)) {
    if (setup_.founds_job) command_ = open_pidfd(setup_.identity.pid.value);
}

// An example is the `tee` of `omxsup run ... > >(tee log)`, which the job's SIGTERM handlers may still need.
void JobAccount::note_older_children() {
    for (const auto& held : setup_.held)
        for (auto pid : children_of(held.pid))
            if (auto child = table_.process(pid) ? std::nullopt : KnownProcess::of(pid))
                report_.note({JobEvent::Kind::detached, 0, *child});
}

bool JobAccount::answers(uint64_t client, const AskFrame& ask) {
    // If the detach fails, the process is still listed, and that counts for more.
    if (auto process = ask.wish == Wish::detach && control_.is_owner(client) ? KnownProcess::of(ask.pid) : std::nullopt)
        report_.note({JobEvent::Kind::detached, 0, *process});
    auto request = job_request_in(ask);
    if (request == JobRequest::none || gives_up_node(request)) return false;
    if (request == JobRequest::identify || request == JobRequest::describe) {
        JobStatus status{setup_.identity, setup_.founds_job, report_.tally()};
        for (const auto& [pid, p] : table_.processes())
            if (is_waiting_(pid)) status.waiting.push_back(pid);
        if (request == JobRequest::describe) stays_.describe(status);
        return control_.send(client, FrameType::library, status), false;
    }
    if (!control_.is_owner(client)) return control_.refuse(client, "only its owner can cancel a job"), true;
    auto piece = from_hex<RawText>(ask.place);
    if (request == JobRequest::name_file && !piece) {
        control_.refuse(client, "the file's name is malformed");
        return true;
    }
    if (request != JobRequest::name_file)
        report_.note({request == JobRequest::kill ? JobEvent::Kind::killed : JobEvent::Kind::cancelled});
    else if (piece && last_save_.size() < PATH_MAX)
        last_save_ += piece->text();
    return control_.send(client, FrameType::moved, MovedFrame{.step = MovedFrame::Step::done}), true;
}

void JobAccount::record() {
    auto history = JobHistory::of_user();
    if (!setup_.founds_job || setup_.is_trial || !history || !keeps_job_history(policy_.rules().policy)) return;
    const auto& summary = stays_.close();
    auto job = JobRecord::of(setup_.identity, report_.tally());
    if (!job.wait_status && await_exit(command_.get(), Deadline())) {
        job.wait_status = untraced_wait_status(setup_.identity.pid, command_);
    } else if (!job.wait_status) {
        job.is_partial = true;
        if (job.state == JobRecord::kEnded) job.state = JobRecord::kDetached;
    }
    add_summary(job, summary);
    job.save_file = last_save_.empty() && setup_.saves.has_file ? setup_.saves.file : last_save_;
    // Nothing has come of an attach whose process could not leave.
    bool has_left = std::ranges::any_of(summary.cpu_s_by_node(), [](auto& each) { return !each.first.empty(); });
    if (job.state == JobRecord::kDetached && setup_.held.front().runs && !has_left && !job_clocks().time_namespace)
        return;
    history->add_without_waiting(job);
}

}  // namespace omx
