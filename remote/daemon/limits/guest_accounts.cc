#include "remote/daemon/limits/guest_accounts.h"

#include "protocol/base/clocks.h"
#include "remote/base/node_log.h"

namespace omx {
namespace {

// Above any --max-jobs. Only the pages that are used take memory.
constexpr size_t kMostSessions = 1 << 20;

// A cgroup around the node keeps a quarter of its tasks for sessions and workers, and one job leaves a quarter to
// others.
TaskLimits task_limits(const GuestAccounts::Settings& settings, std::optional<uint64_t> left) {
    auto most = [](uint64_t tasks) { return std::max<uint64_t>(1, tasks - tasks / 4); };
    uint64_t node =
        std::min<uint64_t>(settings.max_processes.value_or(TaskLimits::kNone), left ? most(*left) : TaskLimits::kNone);
    uint64_t job = settings.job_processes.value_or(node == TaskLimits::kNone ? node : most(node));
    return {static_cast<int32_t>(node), static_cast<int32_t>(job)};
}

void log_kills(const std::string& job, uint64_t kills) {
    if (kills > 0)
        node_log(fmt::format(
            "{} ran out of memory before it could be stopped, and the kernel killed {} of its processes", job, kills));
}

}  // namespace

Status GuestAccounts::start(const Settings& settings) {
    auto own = own_cgroups();
    tasks_left_ = tasks_left(own);
    auto tasks = task_limits(settings, tasks_left_);
    board_ = OMX_VALUE(TaskBoard::make(kMostSessions, tasks));
    limits_ = settings.memory;
    limiter_ = MemoryLimiter(limits_);
    // The timer takes its descriptor now, because none may be left when a job comes.
    if (!next_sample_.ring_in({})) return fail_errno("no timer to watch the guests with");
    bool has_limits =
        limits_.node != kUnlimited || limits_.job != kUnlimited || settings.max_processes || settings.job_processes;
    // Root may write to every cgroup, so that shows no delegation.
    if (!settings.uses_cgroups || (geteuid() == 0 && !has_limits)) own.clear();
    cgroups_ = std::make_unique<GuestCgroups>(own, GuestCgroups::Settings{limits_, tasks, settings.lowers_weight});
    lowers_weight_ = settings.lowers_weight;
    if (auto cgroup = cgroups_->under_user_manager()) throttle_.emplace(loop_, *cgroup);
    if (!cgroups_->divides_cpu_time()) autogroups_.emplace(loop_);
    if (auto controllers = cgroups_->controllers(); !controllers.empty())
        node_log(fmt::format("guests run in cgroups ({})", controllers));
    else if (has_limits)
        node_log("no cgroup is delegated to this node, so its limits are kept by sampling alone");
    return {};
}

void GuestAccounts::reconfigure(const Settings& settings) {
    auto tasks = task_limits(settings, tasks_left_);
    board_.set_limits(tasks);
    lowers_weight_ = settings.lowers_weight;
    limiter_.set_limits(limits_ = settings.memory);
    cgroups_->reconfigure({limits_, tasks, settings.lowers_weight});
    for (auto& [session, account] : accounts_) {
        cgroups_->limit_tasks(session);
        account.is_shrinking = true;
    }
    next_sample_.ring_in({});
}

void GuestAccounts::yield_to_owner(float cpus, float owners_load) {
    bool has_jobs = std::ranges::any_of(accounts_, [](auto& each) { return !each.second.job.empty(); });
    bool is_owner_idle = !guests_allowance(cpus, owners_load);
    if (autogroups_) autogroups_->set_owner_idle(is_owner_idle);
    if (!throttle_) return;
    if (is_owner_idle || !lowers_weight_ || !has_jobs) {
        other_nodes_.skip();
        return throttle_->limit(std::nullopt, cpus);
    }
    throttle_->limit(guests_allowance(cpus, owners_load, other_nodes_.measure(monotonic_seconds()).busy_nodes), cpus);
}

TaskQuota GuestAccounts::enter_session(size_t slot) {
    cgroups_->add(getpid(), shares_.for_new_session());
    cgroups_->enter(getpid());
    return board_.quota(slot);
}

void GuestAccounts::add_session(pid_t session, size_t slot) {
    if (session < 0) return board_.release_slot(slot);
    accounts_[session].slot = slot;
    shares_.add(session);
    cgroups_->add(session, shares_.of(session));
}

void GuestAccounts::give_to_expected_user(pid_t session, int guest_nice) {
    shares_.give_to_expected(session);
    if (autogroups_) autogroups_->add(session, shares_.of(session), guest_nice);
}

void GuestAccounts::begin_job(pid_t session, std::string name) {
    accounts_.at(session).job = std::move(name);
    next_sample_.ring_in(std::chrono::milliseconds(2));
}

void GuestAccounts::remove_session(pid_t session) {
    auto account = accounts_.extract(session);
    if (!account) return;
    shares_.remove(session);
    if (autogroups_) autogroups_->remove(session);
    board_.release_slot(account.mapped().slot);
    log_kills(account.mapped().job, cgroups_->remove(session) - account.mapped().oom_kills);
    next_sample_.ring_in({});
}

Status GuestAccounts::has_room() const {
    if (board_.is_full()) return fail("the node has as many processes as it allows (--max-processes): try again later");
    if (limits_.node != kUnlimited && limiter_.for_guests({}).available == 0)
        return fail("the node's guests use all the memory that it allows (--max-memory): try again later");
    return {};
}

MemoryStatus GuestAccounts::memory_for_guests() const { return limiter_.for_guests(memory_status(HomePid(getpid()))); }

void GuestAccounts::sample() {
    constexpr double kRestPerSample = 10;
    double now = monotonic_seconds();
    auto cpu_before = std::clock();  // Time spent waiting for a CPU must not delay the next sample.
    auto machine = memory_status(HomePid(getpid()));
    MemoryLimiter::Usage usage;
    uint64_t sum = 0;
    for (auto& [session, account] : accounts_) {
        if (account.job.empty()) continue;
        auto bytes = cgroups_->memory_in_use(session);
        sum += usage[session] = bytes ? *bytes : account.meter.measure(HomePid(session), false, now);
    }
    auto of_cgroup = cgroups_->memory_in_use(0);
    bool all_are_critical = sum > soft_limit(limits_.node);
    for (auto& [session, bytes] : usage) {
        if (of_cgroup || (!all_are_critical && bytes <= soft_limit(limits_.job))) continue;
        sum -= bytes;
        sum += bytes = accounts_.at(session).meter.measure(HomePid(session), true, now);
    }
    cgroups_->tighten();
    double wait_s = limiter_.update(usage, of_cgroup.value_or(sum), machine, now);
    uint64_t spare = limiter_.for_guests(machine).available;
    for (const auto& [session, job] : limiter_.jobs()) {
        enforce(session, job, now);
        spare = std::min(spare, soft_limit(job.ceiling) - std::min(soft_limit(job.ceiling), job.bytes));
    }
    board_.set_spare_bytes(spare);
    wait_s = std::max(wait_s, kRestPerSample * static_cast<double>(std::clock() - cpu_before) / CLOCKS_PER_SEC);
    if (!usage.empty())
        next_sample_.ring_in(std::chrono::microseconds(static_cast<int64_t>(std::min(wait_s, 1.0) * 1e6)));
}

void GuestAccounts::enforce(pid_t session, const MemoryLimiter::Job& job, double now) {
    constexpr double kRepeatS = 0.1;
    auto& account = accounts_.at(session);
    account.is_shrinking &= job.verdict.excess_bytes > 0;
    uint64_t change = std::max(job.ceiling, account.ceiling) - std::min(job.ceiling, account.ceiling);
    // After a reload has lowered a limit, a job keeps its former ceiling until it has shrunk.
    if (!account.is_shrinking && change > (job.ceiling - std::min(job.ceiling, job.bytes)) / 8)
        cgroups_->limit_memory(session, account.ceiling = job.ceiling);
    auto kills = cgroups_->oom_kills(session);
    log_kills(account.job, kills - std::exchange(account.oom_kills, kills));
    bool is_over = job.verdict.excess_bytes > 0;
    bool is_due = is_over ? now >= account.told.value_or(0) + kRepeatS : account.told.has_value();
    if (is_due && tell_(session, job.verdict)) account.told = is_over ? std::optional(now) : std::nullopt;
}

}  // namespace omx
