#include "policy/cluster/stay_account.h"

namespace omx {
namespace {

constexpr float kGainFadesS = 1.5F;
// What a trap costs, and the part of that which counts as CPU time of the guest.
constexpr float kTrapS = 15e-6F, kTrapInGuestS = 5e-6F;
// CPU time comes in ticks, and a node's own users show in its load only after two seconds.
constexpr float kStarvationGraceS = 4;
// Any one of these uses up a free start-up.
constexpr float kStartUpCpuS = 2, kStartUpCalls = 20000, kStartUpBytes = 256e6F;

}  // namespace

StayAccount StayAccount::of_new_program(float expected_s) {
    constexpr float kLeastS = 0.15F, kMostS = 2, kShare = 0.1F;
    StayAccount account;
    account.balance_s_ = std::clamp(kShare * expected_s, kLeastS, kMostS);
    return account;
}

StayAccount StayAccount::of_added_worker() {
    auto account = of_new_program(0);
    account.free_start_up_ = 1;
    return account;
}

StayAccount StayAccount::for_next_program() const {
    auto account = of_new_program(0);
    account.free_start_up_ = free_start_up_;
    return account;
}

void StayAccount::note_usage(const ProcessUsage& usage, uint32_t threads, float seconds) {
    open_.seconds += last_interval_s_ = seconds;
    open_.thread_s += static_cast<float>(threads) * seconds;
    open_.cpu_s += usage.cpu * seconds;
    open_.runnable_s += usage.demand * seconds;
    open_.calls += usage.calls * seconds;
    open_.bytes += usage.bytes * seconds;
}

void StayAccount::note_detail(const ProcessDetail& detail) {
    float seconds = std::exchange(last_interval_s_, 0.0F);
    open_.link_s += detail.link_share * seconds;
    open_.traps += detail.traps * seconds;
    open_.cpu_s += detail.childrens_cpu * seconds;
    open_.childrens_calls += detail.childrens_calls * seconds;
}

bool StayAccount::is_starved() const { return starved_s_ >= kStarvationGraceS; }

void StayAccount::settle(const Site& home, const Site& node) {
    auto open = std::exchange(open_, {});
    if (open.seconds <= 0) return;
    float share_at_home = 1 / time_per_task(home);
    float useful_s = std::max(0.0F, open.cpu_s - open.traps * kTrapInGuestS);
    float computing_s = useful_s / share_of(node);
    // Probes between idle daemons can take many times as long as a call, but no thread waits for more than all its
    // time.
    float estimate_s = std::min(least_wait_s(open.calls, open.bytes, node), open.thread_s) +
                       least_wait_s(open.childrens_calls, 0, node);
    // The estimate is a lower bound. It covers a thread that waits while another computes.
    float waiting_s = std::max(open.link_s - computing_s, estimate_s + open.traps * kTrapS / share_of(node));
    starved_s_ +=
        open.runnable_s - 2 * (computing_s + waiting_s) - (open.runnable_s < open.seconds ? open.seconds / 2 : 0);
    waiting_s += std::max(0.0F, starved_s_ - kStarvationGraceS);
    starved_s_ = std::clamp(starved_s_, 0.0F, kStarvationGraceS);

    // A node that is merely more crowded than home is no loss here, since the planner levels the loads.
    float gained_s = std::max(0.0F, useful_s * node.speed - computing_s * share_at_home);
    float lost_s =
        waiting_s * share_at_home + service_s(open.calls + open.childrens_calls, open.bytes) * (1 - share_at_home);
    free_start_up_ -=
        useful_s / kStartUpCpuS + (open.calls + open.childrens_calls) / kStartUpCalls + open.bytes / kStartUpBytes;
    if (free_start_up_ > 0 && !is_starved()) lost_s = 0;
    if (balance_s_ > 0) balance_s_ *= std::exp(-open.seconds / kGainFadesS);
    balance_s_ += gained_s - lost_s;
    total_s_ += gained_s - lost_s;
}

}  // namespace omx
