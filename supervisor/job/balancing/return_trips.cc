#include "supervisor/job/balancing/return_trips.h"

#include <cmath>
#include <ranges>

#include "loader/image/hard_limits.h"
#include "loader/image/image_check.h"
#include "loader/os/task_stat.h"
#include "loader/os/task_status.h"
#include "protocol/base/time_units.h"
#include "supervisor/base/counters/stats.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/files/procfs/proc_queries.h"
#include "supervisor/job/balancing/group_role.h"
#include "supervisor/job/balancing/move_orders.h"
#include "supervisor/job/balancing/program_usage.h"
#include "supervisor/migration/to_node/outgoing_migration.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"

namespace omx {
namespace {

constexpr std::chrono::milliseconds kTripPoll{100}, kPollOfAddedWorker{2};
// After that time the node's CPU may have been given to another process, so the balancer decides.
constexpr std::chrono::milliseconds kPlacementLasts{1500}, kPlaceOfAddedWorkerLasts{30000};
constexpr int kIdleAttempts = 5;
constexpr std::string_view kUsedTooOften = "it computes too little between its uses of a semaphore that it maps shared";

// Users of other small files, such as a database's index, would come home again at their first memcpy.
bool maps_named_semaphore(HomePid pid) {
    return std::ranges::any_of(maps_of(pid), [](const MapsEntry& e) {
        return e.shared && e.end - e.start == kPage && e.path.starts_with("/dev/shm/");
    });
}

// Home has no room for all workers of a wide pool, so each must be gone before it begins its task.
bool may_be_added_worker(const DeputyProcess& p) { return p.balanced && p.steering.is_wide; }

}  // namespace

void ReturnTrips::join(MigrationRegistry& registry) {
    auto resume = [this](Process& p, Resumption how) {
        if (how != Resumption::came_home) return;
        if (p.why.cause == Cause::shared_file && setup_.node_features.has(Feature::remote_memory))
            await_work(p.pid);
        else
            trips_.erase(p.pid);
    };
    registry.add({.resume = resume, .forget = [this](Process& p, ProgramEnd) { trips_.erase(p.pid); }});
}

void ReturnTrips::on_fork_at_home(HomePid parent, const Process& child) {
    if (!child.balanced && trips_.contains(parent)) await_work(child.pid);
}

void ReturnTrips::await_work(HomePid pid) {
    auto& trip = trips_[pid];
    trip = {.cpu_before_s = cpu_seconds_at_home(pid), .attempts = trip.attempts};
    next_poll_.ring_in(kPollOfAddedWorker);
}

bool ReturnTrips::is_cancelled(const Process* p) const {
    if (!p || p->state.is_wanted_home() || p->state.is_to_detach()) return true;
    const auto lasts = may_be_added_worker(*p) ? kPlaceOfAddedWorkerLasts : kPlacementLasts;
    return p->balanced && !p->state.is_remote() && std::chrono::steady_clock::now() - p->since > lasts;
}

bool ReturnTrips::may_leave_now(HomePid pid) const {
    const auto* p = table_.process(pid);
    return trips_.contains(pid) && !is_cancelled(p) && p->may_begin(Operation::leave) == Permission::yes &&
           !p->steering.locked && !orders_.target_of(pid);
}

void ReturnTrips::poll() {
    std::erase_if(trips_, [this](const auto& each) { return is_cancelled(table_.process(each.first)); });
    auto pause = kTripPoll;
    std::vector<HomePid> pids;
    std::ranges::copy(std::views::keys(trips_), std::back_inserter(pids));
    for (auto pid : pids) {
        auto* p = table_.process(pid);
        if (!p || !trips_.contains(pid) || !role_.is_open()) continue;
        if (p->state.is_remote())
            sample_if_due(*p);
        else if (may_leave_now(pid))
            send_if_due(*p);
        if (may_be_added_worker(*p) && !p->state.is_remote() && !p->departure &&
            trips_.at(pid).attempts < kIdleAttempts)
            pause = kPollOfAddedWorker;
    }
    if (!trips_.empty()) next_poll_.ring_in(pause);
}

// It first computes for a moment, and twice as long before each further attempt. So a worker has opened all its
// semaphores by then, and a process that keeps coming home spends ever less of its time on moves.
void ReturnTrips::send_if_due(Process& p) {
    constexpr float kOpeningS = 0.003F;
    const auto& trip = trips_.at(p.pid);
    float worked_s = cpu_seconds_at_home(p.pid) - trip.cpu_before_s;
    const bool is_urgent = may_be_added_worker(p);
    const bool is_idle = is_urgent && trip.attempts < kIdleAttempts && TaskStatus(p.pid).state() == 'S';
    if (!is_idle && worked_s < std::ldexp(is_urgent ? kOpeningS : migration_cost_s(p.pid), trip.attempts)) return;
    bool is_suited = maps_named_semaphore(p.pid) && check_limits(p.pid, setup_.node_limits);
    auto group = is_suited ? outgoing_.who_leaves_with(p.pid, is_urgent) : std::vector{p.pid};
    for (auto pid : group)
        if (auto member = trips_.find(pid); member != trips_.end())
            member->second = {.cpu_before_s = cpu_seconds_at_home(pid), .attempts = member->second.attempts + 1};
    if (!is_suited || !std::ranges::all_of(group, std::bind_front(&ReturnTrips::may_leave_now, this))) return;
    for (auto pid : group) trips_.at(pid).is_sent = true;
    if (auto refusal = outgoing_.send_away(p, is_urgent); !refusal.empty()) p.why = "it can't leave: " + refusal;
}

void ReturnTrips::sample_if_due(const Process& p) {
    constexpr uint64_t kCallsPerSample = 400;
    auto& trip = trips_.at(p.pid);
    if (!trip.is_sent || p.balanced || trip.awaits_sample) return;
    if (trip.sample && p.calls < trip.sample->calls + kCallsPerSample) return;
    trip.awaits_sample = true;
    ProcPath stat{HomeTid(p.pid.value), false, ProcFile::stat};
    if (!queries_.ask(stat, false, std::bind_front(&ReturnTrips::on_sample, this, p.pid))) trip.awaits_sample = false;
}

// The node's budget for accesses misses workers that contend for a lock, because each of them mostly waits.
void ReturnTrips::on_sample(HomePid pid, const std::optional<std::string>& stat) {
    constexpr double kRoundTripS = 100e-6;
    constexpr int kAttemptsPerRecall = 4;
    auto found = trips_.find(pid);
    const auto* p = table_.process(pid);
    if (found == trips_.end() || !std::exchange(found->second.awaits_sample, false) || !p || !stat) return;
    auto& trip = found->second;
    auto accesses = stats_.calls.find(SYS_futex);
    Sample now{p->calls, accesses == stats_.calls.end() ? 0 : accesses->second.count,
               ticks_in_seconds(TaskStat(*stat)[TaskStat::user])};
    auto before = std::exchange(trip.sample, now).value_or(now);
    auto calls = now.calls - before.calls;
    bool is_hampered = 2 * (now.accesses - before.accesses) > calls &&
                       now.user_s - before.user_s < static_cast<double>(calls) * kRoundTripS;
    bool is_moving = p->is_moving() || p->may_begin(Operation::recall) != Permission::yes;
    if (!is_hampered || is_moving || p->steering.locked) return;
    trip.attempts += kAttemptsPerRecall;
    link_.send(FrameType::come, 0, ComeFrame{pid, std::string(kUsedTooOften)});
}

}  // namespace omx
