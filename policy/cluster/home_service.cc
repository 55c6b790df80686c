#include "policy/cluster/home_service.h"

namespace omx {

void HomeService::follow(const Service& estimate, double now) {
    constexpr float kIntervalS = 2, kPeakFadesS = 600;
    // Deputies and the network stack take about as much again as the supervisors.
    constexpr float kAllPerSupervisor = 2;
    auto seconds = static_cast<float>(now - since_);
    if (seconds < kIntervalS) return;
    since_ = now;
    peak_bytes_per_s_ =
        std::max(peak_bytes_per_s_ * std::exp(-seconds / kPeakFadesS), std::exchange(bytes_, 0.0F) / seconds);
    float lasting = std::min(estimate.cpus, std::exchange(former_cpus_, estimate.cpus));
    overestimated_cpus_ = std::max(0.0F, lasting - kAllPerSupervisor * std::exchange(cpu_s_, 0.0F) / seconds);
}

void HomeService::apply(const Service& estimate, std::span<Site> sites) const {
    // Nothing tells the rate of a fast link but using it, so the limit stays ahead of the highest rate so far.
    constexpr float kHeadroom = 1.4F;
    float rate = 0;
    for (const auto& node : sites.subspan(1)) rate = std::max(rate, node.bytes_per_s);
    auto& home = sites[kHomeSite];
    home.link_limit = std::max(kMostServed * rate, kHeadroom * peak_bytes_per_s_);
    home.served = {estimate.bytes_per_s, std::max(0.0F, estimate.cpus - overestimated_cpus_)};
}

}  // namespace omx
