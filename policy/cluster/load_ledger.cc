#include "policy/cluster/load_ledger.h"

#include <algorithm>

#include "policy/cluster/planner.h"

namespace omx {
namespace {

constexpr double kWindowS = 2;
constexpr size_t kMedianOf = 3;

float change_by(const Claim& claim) { return claim.arrives ? claim.demand : -claim.demand; }

template <class Whole>
Whole rounded(float value) {
    return static_cast<Whole>(std::clamp<double>(std::round(value), 0, std::numeric_limits<Whole>::max()));
}

}  // namespace

void LoadLedger::record(const NodeState& measured, double now) {
    latest_ = measured;
    samples_.push_back({now, measured.load, measured.outside});
    while (samples_.size() > kMedianOf && now - samples_[1].time >= kWindowS) samples_.pop_front();
    std::erase_if(claims_, [&](auto& each) {
        if (each.second.expires < now) memory_.end_move(each.first, false, now);
        return each.second.expires < now;
    });
}

float LoadLedger::claimed_load() const {
    float sum = 0;
    for (const auto& [key, granted] : claims_) sum += change_by(granted.claim);
    return sum;
}

// Only load that lasts counts as the node's own users. A short command moves no process.
float LoadLedger::lasting_outside() const {
    return samples_.empty() ? 0 : std::ranges::min(samples_, {}, &Sample::outside).outside;
}

float LoadLedger::lasting_load() const {
    float load = latest_.load;
    if (samples_.size() >= kMedianOf) {
        auto balanced = [last = samples_.rbegin()](int age) { return last[age].load - last[age].outside; };
        float median = std::clamp(balanced(0), std::min(balanced(1), balanced(2)), std::max(balanced(1), balanced(2)));
        load = median + lasting_outside();
    }
    return std::max(0.0F, load + claimed_load());
}

NodeState LoadLedger::current() const {
    auto node = latest_;
    node.load = std::max(lasting_load(), node.load + claimed_load());
    node.outside = lasting_outside();
    auto memory = memory_.outlook();
    node.free_mib = rounded<uint32_t>(memory.free_bytes / kMib);
    node.reserve_mib = rounded<uint16_t>(memory.reserve_bytes / kMib);
    node.growth_mib_s = rounded<uint16_t>(memory.growth / kMib);
    node.trend_s = rounded<uint8_t>(memory.trend_s);
    return node;
}

// The second highest sample, so that one stray sample does not count.
float LoadLedger::peak_load() const {
    float highest = 0, second = 0;
    for (const auto& sample : samples_) {
        second = std::max(second, std::min(highest, sample.load));
        highest = std::max(highest, sample.load);
    }
    return second + claimed_load();
}

bool LoadLedger::admits(const Claim& claim) const {
    constexpr float kSoonS = 5;
    auto node = current();
    if (node.leaving || node.closure != Closure::open ||
        memory_.outlook(MemoryGauge::Counting::arrivals).spare_in(kSoonS) < claim.memory_mib * kMib)
        return false;
    bool squeezes_users = has_own_users(node.outside) &&
                          is_overloaded({.cpus = static_cast<float>(node.cpus), .load = node.load + claim.demand});
    return claim.ignores_load || (!squeezes_users && node.load <= claim.bound);
}

// Arriving pages count both in their claim and in the samples, which would look like a shortage.
bool LoadLedger::releases(const Claim& claim) const {
    if (!claim.ignores_load) return lasting_load() >= claim.bound;
    return claim.shortage_in_s == 0 ||
           memory_.outlook(MemoryGauge::Counting::departures).spare_in(claim.shortage_in_s) < 0;
}

bool LoadLedger::grant(NodeId home, const Claim& claim, double now) {
    if (claims_.contains({home, claim.move})) return true;
    if (!(claim.arrives ? admits(claim) : releases(claim)) || claims_.size() >= kMaxClaims) return false;
    reserve(home, claim, now);
    return true;
}

void LoadLedger::reserve(NodeId home, const Claim& claim, double now) {
    claims_[{home, claim.move}] = {claim, now + std::min(claim.lease_s, kMaxLeaseS)};
    float unit = claim.arrives ? kMib : -kMib;
    memory_.begin_move({home, claim.move}, claim.memory_mib * unit, claim.growth_mib_s * unit);
}

std::optional<Claim> LoadLedger::settle(NodeId home, const Settlement& settlement, double now) {
    auto granted = claims_.extract({home, settlement.move});
    if (!granted) return std::nullopt;
    auto& claim = granted.mapped().claim;
    memory_.end_move(granted.key(), settlement.moved, now);
    if (settlement.moved) {
        // The samples so far were taken without the move. Correcting them avoids a dip until new ones replace them.
        for (auto& sample : samples_) sample.load = std::max(0.0F, sample.load + change_by(claim));
        latest_.load = std::max(0.0F, latest_.load + change_by(claim));
    }
    return std::move(claim);
}

}  // namespace omx
