#include "supervisor/migration/to_checkpoint/checkpoint_planner.h"

#include "loader/os/proc_fields.h"
#include "protocol/base/clocks.h"
#include "protocol/base/time_units.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/files/procfs/proc_queries.h"
#include "supervisor/links/node/guest_activity.h"
#include "supervisor/links/node/job_report.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/migration/to_checkpoint/checkpointer.h"
#include "supervisor/migration/to_checkpoint/first_checkpoints.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"

namespace omx {
namespace {

constexpr double kLongestRest = 0.5, kRetry = 0.1;
constexpr double kQueryPause = 0.4, kUrgentQueryPause = 0.05;
// Of the supervisor's time.
constexpr double kShareForPasses = 0.05, kShareForInputs = 0.01;
constexpr size_t kFewGuests = 32;
// A checkpoint this short sends too little to matter for the link.
constexpr double kSmallPause = 0.025;
// This only brings a checkpoint forward in time. A rollback looks at all inputs.
constexpr size_t kInputsPerCheck = 64;
constexpr unsigned kMostMisses = 5, kMostRefusals = 3;

bool is_in_call(const DeputyProcess& p) {
    return std::ranges::all_of(p.threads, [](const auto& each) { return each.second->call.has_guest_call(); });
}

// After each checkpoint a thread sends its call again, with all its data.
bool has_long_call_under_way(const DeputyProcess& p) {
    constexpr uint64_t kLongBytes = 1 << 20;
    return std::ranges::any_of(p.threads, [](const auto& each) {
        const auto& call = each.second->call;
        return call.has_guest_call() && call.active()->call.in_bytes > kLongBytes;
    });
}

}  // namespace

void CheckpointPlanner::on_schedule_change() {
    const double now = monotonic_seconds();
    if (timer_.is_set() && rings_at_ <= std::max(now, earliest_tick_)) return;
    double next = now + kLongestRest;
    for (const auto& [pid, guest] : protections_.all()) next = std::min(next, guest->schedule.due_at());
    ring_by(next);
}

void CheckpointPlanner::ring_by(double time) {
    const double now = monotonic_seconds();
    time = std::max({time, now, earliest_tick_});
    if (timer_.is_set() && rings_at_ <= time) return;
    rings_at_ = time;
    timer_.ring_in(std::chrono::microseconds(static_cast<int64_t>((time - now) * 1e6) + 1));
}

void CheckpointPlanner::tick() {
    if (protections_.all().empty() || !session_.is_up()) return;
    double now = monotonic_seconds(), next = now + kLongestRest;
    check_inputs(now);
    const auto began = thread_cpu_time();
    protections_.expose_intruded();
    std::vector<HomePid> pids;
    for (const auto& [pid, guest] : protections_.all()) pids.push_back(pid);
    FamilyCredits credits;
    bool is_urgent = false;
    for (auto pid : pids) {
        auto* guest = protections_.find(pid);
        if (!guest || !table_.process(pid)) continue;
        is_urgent |= guest->schedule.is_newly_exposed(now) && needs_credit(pid, *guest);
        next = std::min(next, tend(*table_.process(pid), *guest, now, credits));
    }
    next = std::min(next, ask_who_has_run(now, is_urgent));
    // A pass takes longer with each guest, and each guest's calls can ask for one.
    const double rest = std::min(as_seconds(thread_cpu_time() - began) / kShareForPasses, kRetry);
    earliest_tick_ = pids.size() > kFewGuests ? now + rest : now;
    ring_by(next);
}

void CheckpointPlanner::check_inputs(double now) {
    if (now < next_input_check_) return;
    const auto began = thread_cpu_time();
    protections_.check_inputs(kInputsPerCheck);
    next_input_check_ = now + std::max(kLongestRest, as_seconds(thread_cpu_time() - began) / kShareForInputs);
}

double CheckpointPlanner::ask_who_has_run(double now, bool is_urgent) {
    const double pause = is_urgent ? kUrgentQueryPause : kQueryPause;
    if (awaits_activity_) return now + kLongestRest;
    if (now < activity_asked_at_ + pause) return activity_asked_at_ + pause;
    activity_asked_at_ = now;
    awaits_activity_ = true;
    activity_.refresh([this] {
        awaits_activity_ = false;
        ring_by(monotonic_seconds());
    });
    return now + pause;
}

bool CheckpointPlanner::needs_credit(HomePid pid, const Protection& guest) {
    constexpr double kAmpleS = 1;
    const bool has_enough = protections_.budgets().credit(pid) > kAmpleS + 2 * guest.schedule.expected_pause();
    return !has_enough && guest.mode != RecoverMode::always && !protections_.ends_soon(pid);
}

// Only the node knows a guest's CPU time and locked memory, and neither changes while the guest is idle. It is asked
// ahead, because a call cannot wait for the answer.
void CheckpointPlanner::ask_node(HomePid pid, Protection& guest, double now) {
    auto& last = last_queries_[pid];
    const bool may_store_secrets = guest.pages && guest.secrecy.may_have_locked();
    // Home may hear of a lock later than of the run in which it was taken.
    const bool has_news = activity_.has_run_since(pid, last.sent) || (may_store_secrets && !last.is_about_locks);
    // Half a pause, so that no answer about activity comes a moment too early.
    const double pause = (guest.schedule.is_newly_exposed(now) ? kUrgentQueryPause : kQueryPause) / 2;
    if (!has_news || now < last.sent + pause || (!may_store_secrets && !needs_credit(pid, guest))) return;
    last = {monotonic_seconds(), may_store_secrets};
    auto on_status = [this, pid](const std::optional<std::string>& status) {
        if (auto* still = protections_.find(pid); still && status)
            still->secrecy.on_locked(field_number(*status, "VmLck").value_or(0) << 10);
    };
    if (may_store_secrets) queries_.ask({.task = HomeTid(pid.value), .file = ProcFile::status}, false, on_status);
    queries_.ask_cpu_time(pid, [this, pid](double seconds) {
        if (!protections_.find(pid)) return;
        protections_.budgets().note_cpu_time(pid, seconds);
        on_schedule_change();
    });
}

double CheckpointPlanner::credit_of(HomePid pid, const Protection& guest, FamilyCredits& credits) {
    const auto& budgets = protections_.budgets();
    if (guest.epoch) return budgets.credit(pid);
    const auto [family, is_new] = credits.try_emplace(budgets.head_of_family(pid));
    if (is_new) family->second = budgets.credit_with_relatives(pid);
    return family->second;
}

double CheckpointPlanner::tend(Process& p, Protection& guest, double now, FamilyCredits& credits) {
    const auto& schedule = guest.schedule;
    if (removes_secrets(p, guest)) return now;
    ask_node(p.pid, guest, now);
    if (checkpointer_.has_client(p.pid)) {
        if (can_be_asked(p)) first_.finish(p), checkpointer_.start(p, CheckpointPurpose::forced, std::nullopt);
        return now + kRetry;
    }
    bool holds_back = guest.epoch && (!guest.deferred.empty() || !guest.epoch->output.is_empty());
    if (schedule.due_at() > now && !(holds_back && schedule.has_failed(now))) return schedule.due_at();
    auto purpose = schedule.purpose();
    // A checkpoint would save no work.
    if (purpose == CheckpointPurpose::periodic && guest.epoch && !holds_back &&
        !activity_.has_run_since(p.pid, schedule.period_began()))
        return now + kLongestRest;
    if (guest.mode == RecoverMode::always && (holds_back || !guest.epoch)) {
        if (!keep_protected(p, guest) && guest.epoch)
            protections_.expose(p, "it can neither be checkpointed nor come home");
    } else if (guest.epoch && guest.schedule.waits_for_file(now, guest.epoch->undo.is_rewriting())) {
        return now + CheckpointSchedule::kQuiet;
    } else if (checkpointer_.is_busy_with(p.pid) && !guest.epoch) {
        return now + CheckpointSchedule::kQuiet / 4;  // It is exposed again, or the node may yet decline.
    } else if (!guest.epoch && schedule.is_amid_calls(now, is_in_call(p))) {
        return now + CheckpointSchedule::kShortestQuiet;
    } else if (!p.stopped) {
        const double credit = credit_of(p.pid, guest, credits);
        // New credit brings the next look forward.
        if (!start_within_budget(p, guest, purpose, credit) && !schedule.can_afford(purpose, credit))
            return now + kLongestRest;
    }
    return now + (purpose == CheckpointPurpose::periodic ? kLongestRest : kRetry);
}

// True if it has acted, after which the process may be gone.
bool CheckpointPlanner::removes_secrets(Process& p, Protection& guest) {
    if (!guest.pages || !can_be_asked(p)) return false;
    auto live = std::ranges::find_if(p.threads, [](const auto& each) { return !each.second->call.has_ended(); });
    auto why = live == p.threads.end() ? "" : guest.secrecy.reason(live->first, !guest.epoch);
    if (why.empty()) return false;
    // Its return deletes the checkpoint too, and leaves it protected until then.
    if (guest.mode == RecoverMode::always && guest.epoch && send_home(p, why)) return true;
    first_.finish(p);
    protections_.discard(p, why);
    return true;
}

bool CheckpointPlanner::can_be_asked(const Process& p) const {
    auto recall = recalls_.find(p.pid);
    return p.may_begin(Operation::checkpoint) == Permission::yes && session_.is_up() && !session_.is_broken() &&
           !checkpointer_.is_busy_with(p.pid) && (recall == recalls_.end() || !recall->second.is_pending);
}

bool CheckpointPlanner::start_within_budget(Process& p, Protection& guest, CheckpointPurpose purpose, double credit) {
    if (!setup_.node_features.has(Feature::checkpoints)) return guest.obstacle = kNodeTakesNoCheckpoints, false;
    if (!can_be_asked(p) || first_.is_storing(p.pid) || protections_.ends_soon(p.pid)) return false;
    double now = monotonic_seconds(), expected = guest.schedule.expected_pause();
    double at_risk = now - (guest.epoch ? guest.epoch->checkpoint.taken_at : guest.schedule.since());
    if (expected > kSmallPause && !protections_.ledger().is_link_free(now, at_risk)) return false;
    auto allowance = guest.schedule.take_turn(purpose, now, credit);
    if (!allowance) return false;
    // A much longer pause than expected is declined and asked for again, so that the link is booked for it first.
    checkpointer_.start(p, purpose, std::min(*allowance, std::max(3 * expected, 4 * kSmallPause)));
    return true;
}

bool CheckpointPlanner::keep_protected(Process& p, Protection& guest) {
    if (!can_be_asked(p)) return true;
    double now = monotonic_seconds();
    if (guest.schedule.has_failed(now) || !setup_.node_features.has(Feature::checkpoints))
        return send_home(p, guest.obstacle);
    // If home has no room for it, slow is better than exposed.
    bool may_come_home = !recalls_.contains(p.pid) || recalls_.at(p.pid).refusals < kMostRefusals;
    if (p.balanced && may_come_home && guest.schedule.is_mostly_paused(now))
        return send_home(p, "checkpoints take most of its time");
    if (guest.schedule.is_in_signal_storm()) return send_home(p, "it gets signals faster than checkpoints");
    if (guest.schedule.follows_changing_input(now)) return send_home(p, "it reads files that keep changing");
    first_.finish(p);
    guest.misses++;
    checkpointer_.start(p, CheckpointPurpose::forced, std::nullopt);
    return true;
}

// Unlike want_home, this does not keep the programs that it starts at home.
bool CheckpointPlanner::send_home(Process& p, const std::string& why) {
    auto& recall = recalls_[p.pid];
    if (recall.refusals >= kMostRefusals) {
        if (recall.refusals++ == kMostRefusals)
            report_.say(fmt::format("process {} goes on without protection on node {}: {}, and {}", p.pid.value,
                                    setup_.node_name, why, p.why.text));
        return false;
    }
    recall.is_pending = true;
    link_.send(FrameType::come, 0, ComeFrame{p.pid, fmt::format("it must always be recoverable, and {}", why)});
    return true;
}

bool CheckpointPlanner::checkpoint_first(Process& p, uint32_t nr, bool is_carriable) {
    auto& guest = *protections_.find(p.pid);
    if (guest.mode == RecoverMode::always) {
        if (can_be_asked(p) && has_long_call_under_way(p))
            return send_home(p, "each checkpoint would send another thread's long write again");
        if (!can_be_asked(p) || (is_carriable && guest.misses < kMostMisses)) return keep_protected(p, guest);
        return send_home(p, fmt::format("no checkpoint can cover its call of {}()", call_name(nr)));
    }
    if (!is_carriable || guest.misses >= 2 || has_long_call_under_way(p)) return false;
    if (checkpointer_.is_busy_with(p.pid)) return checkpointer_.stops(p.pid);
    FamilyCredits credits;
    if (!start_within_budget(p, guest, CheckpointPurpose::before_call, credit_of(p.pid, guest, credits))) return false;
    guest.misses++;
    return true;
}

Status CheckpointPlanner::order(Process& p, uint64_t client) {
    if (!setup_.node_features.has(Feature::checkpoints)) return fail(std::string(kNodeTakesNoCheckpoints));
    // That may wait for room without a time limit.
    if (p.state.is_recovering()) return fail("it is being restored from its checkpoint");
    if (!protections_.find(p.pid)) {
        p.steering.recover = RecoverMode::automatic;
        if (protections_.mode_of(p) == RecoverMode::off)
            return fail("the administrator's policy has recover = \"off\"");
        protections_.begin_stay(p, RecoverMode::automatic);
    }
    checkpointer_.add_client(p.pid, client);
    tick();
    return {};
}

void CheckpointPlanner::join(MigrationRegistry& registry) {
    auto resume = [this](Process& p, Resumption how) {
        auto recall = recalls_.find(p.pid);
        if (recall == recalls_.end()) return;
        if (how != Resumption::stayed_on_node) return void(recalls_.erase(recall));
        recall->second.refusals += std::exchange(recall->second.is_pending, false);
    };
    auto forget = [this](Process& p, ProgramEnd) {
        recalls_.erase(p.pid);
        last_queries_.erase(p.pid);
    };
    registry.add({.resume = resume, .forget = forget});
}

}  // namespace omx
