#include "remote/daemon/limits/guest_throttle.h"

#include <algorithm>
#include <cmath>

#include "protocol/base/descriptor_io.h"

namespace omx {
namespace {

constexpr int64_t kThrottlePeriodUs = 100'000;

}  // namespace

// An owner that shares a CPU with guests shows less load than it wants. The headroom lets it grow, sample by sample.
std::optional<float> guests_allowance(float cpus, float owners_load, unsigned other_busy_nodes) {
    constexpr float kNoise = 0.2F, kLeastShare = 0.03F, kGrowth = 0.4F, kMostHeadroom = 0.25F;
    if (owners_load < kNoise) return std::nullopt;
    float left = cpus - owners_load - std::min(kMostHeadroom, kGrowth * owners_load);
    return std::max(kLeastShare * cpus, left / static_cast<float>(1 + other_busy_nodes));
}

void GuestThrottle::limit(std::optional<float> allowance, float cpus) {
    if (std::exchange(allowance_, allowance) == allowance) return;
    auto quota = allowance ? std::to_string(std::lround(*allowance * kThrottlePeriodUs)) : "max";
    if (write_text_file(cgroup_ / "cpu.max", fmt::format("{} {}", quota, kThrottlePeriodUs))) return;
    running_share_ = allowance.value_or(cpus) / cpus;
    if (!allowance || !next_turn_.is_set()) take_turn();
}

void GuestThrottle::take_turn() {
    freeze(allowance_ && !is_frozen_);
    float share = is_frozen_ ? 1 - running_share_ : running_share_;
    if (allowance_) next_turn_.ring_in(std::chrono::microseconds(std::lround(share * kThrottlePeriodUs)));
}

void GuestThrottle::freeze(bool freezes) {
    if (std::exchange(is_frozen_, freezes) != freezes)
        std::ignore = write_text_file(cgroup_ / "cgroup.freeze", freezes ? "1" : "0");
}

}  // namespace omx
