#include "supervisor/job/balancing/link_load.h"

#include <algorithm>

namespace omx {
namespace {

// Beyond this share, a call waits longer for the loop than the loop works on it.
constexpr float kFullShare = 0.6F;

bool is_full(const LinkLoad& link) { return link.busy > kFullShare && link.guests >= LinkLoad::kLeastGuests; }

}  // namespace

void BusyShare::sample(double now, double cpu_s) {
    if (last_cpu_s_) {
        if (now - sampled_ < kShortestS) return;
        share_ = static_cast<float>(std::clamp((cpu_s - *last_cpu_s_) / (now - sampled_), 0.0, 1.0));
        measured_ = now;
    }
    last_cpu_s_ = cpu_s;
    sampled_ = now;
}

// New programs come faster than the shares follow, so they go by the count. Forks and stages of a pipeline gain by
// having one worker, so they fill one link after the other. Each worker would have a copy of a family's pages.
std::optional<SupervisorId> choose_link(std::span<const LinkLoad> links, Newcomer newcomer) {
    if (newcomer == Newcomer::relative && !links.empty()) return links.front().id;
    auto best = newcomer == Newcomer::migrant ? std::ranges::find_if_not(links, is_full) : links.end();
    if (best == links.end()) best = std::ranges::min_element(links, {}, &LinkLoad::guests);
    return best == links.end() ? std::nullopt : std::optional(best->id);
}

bool needs_further_link(std::span<const LinkLoad> links) {
    return !links.empty() && links.size() < links.front().node_cpus / LinkLoad::kLeastCpus &&
           std::ranges::all_of(links, is_full);
}

}  // namespace omx
