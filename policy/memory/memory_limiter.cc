#include "policy/memory/memory_limiter.h"

#include <cmath>
#include <tuple>
#include <utility>

namespace omx {
namespace {

constexpr int64_t kMiB = 1 << 20;
constexpr double kLagS = 2, kFreeingS = 1, kNoticeableGrowth = 8 * kMiB;
// The next sample must come before a hog can use up the room that is left.
constexpr double kFastestBytesPerS = 8e9, kShortestS = 0.002, kLongestS = 1, kWhileOverS = 0.02;

int64_t room_below(uint64_t limit, uint64_t used) { return static_cast<int64_t>(limit) - static_cast<int64_t>(used); }

uint64_t machine_reserve(uint64_t total) {
    return std::min(total / 4, std::clamp<uint64_t>(total / 32, 32 * kMiB, 256 * kMiB));
}

double growth_of(const MemoryLimiter::Job& job) {
    double growth = static_cast<double>(job.bytes) - job.recent_bytes;
    return growth < kNoticeableGrowth ? 0 : growth;
}

}  // namespace

uint64_t soft_limit(uint64_t limit) { return limit - std::min<uint64_t>(limit / 8, 256 * kMiB); }

std::string_view MemoryVerdict::reason() const {
    if (limit == Limit::job) return "its job has reached the node's --job-memory";
    return limit == Limit::node ? "the node's guests have reached its --max-memory"
                                : "the node is running out of memory";
}

double MemoryLimiter::update(const Usage& usage, uint64_t in_all, const MemoryStatus& machine, double now) {
    std::erase_if(jobs_, [&](auto& each) { return !usage.contains(each.first); });
    double weight = 1 - std::exp((std::exchange(updated_, now) - now) / kLagS);
    in_all_ = in_all;
    int64_t node_room = room_below(soft_limit(limits_.node), in_all);
    int64_t machine_room = room_below(machine.available, machine_reserve(machine.total));
    int64_t room = std::min(node_room, machine_room), least_room = room;
    int64_t hard_room = std::min(room_below(limits_.node, in_all), static_cast<int64_t>(machine.available));
    std::vector<int> blamed_before;
    for (auto [id, bytes] : usage) {
        auto& job = jobs_[id];
        job.recent_bytes += (static_cast<double>(job.bytes) - job.recent_bytes) * weight;
        job.bytes = bytes;
        if (job.verdict.excess_bytes) blamed_before.push_back(id);
        int64_t own_room = room_below(soft_limit(limits_.job), bytes);
        job.verdict = {static_cast<uint64_t>(std::max<int64_t>(0, -own_room))};
        job.ceiling = std::min(limits_.job, bytes + static_cast<uint64_t>(std::max(hard_room - 4 * kMiB, 8 * kMiB)));
        if (own_room >= 0) least_room = std::min(least_room, own_room);
    }
    if (room < 0)
        blame(-room, node_room < machine_room ? MemoryVerdict::Limit::node : MemoryVerdict::Limit::machine,
              blamed_before);
    if (room < 0) return kWhileOverS;
    bool is_over = std::ranges::any_of(jobs_, [](auto& each) { return each.second.verdict.excess_bytes > 0; });
    return std::clamp(static_cast<double>(least_room) / kFastestBytesPerS, kShortestS,
                      is_over ? kWhileOverS : kLongestS);
}

// Jobs are blamed until they hold enough to end the excess, and so is any job that goes on growing meanwhile.
void MemoryLimiter::blame(int64_t excess, MemoryVerdict::Limit limit, const std::vector<int>& blamed_before) {
    auto rank = [&](int id) {
        const auto& job = jobs_.at(id);
        return std::tuple(job.verdict.excess_bytes || std::ranges::count(blamed_before, id), growth_of(job), job.bytes);
    };
    std::vector<int> order;
    order.reserve(jobs_.size());
    for (const auto& [id, job] : jobs_) order.push_back(id);
    std::ranges::sort(order, std::greater(), rank);
    if (updated_ >= blamed_until_) blamed_bytes_ = 0;
    uint64_t held = 0;
    for (int id : order) {
        auto& job = jobs_.at(id);
        if (blamed_before.empty()) job.bytes_at_onset = job.bytes;
        bool keeps_growing = job.bytes > job.bytes_at_onset + 4 * kMiB;
        bool is_spared = excess <= 0 || (!std::get<0>(rank(id)) && excess + held <= blamed_bytes_);
        if (job.bytes == 0 || (is_spared && !keeps_growing)) continue;
        if (!job.verdict.excess_bytes) job.verdict.limit = limit;
        job.verdict.excess_bytes =
            std::max(job.verdict.excess_bytes, static_cast<uint64_t>(std::max<int64_t>(excess, 1)));
        excess -= static_cast<int64_t>(job.bytes);
        held += job.bytes;
    }
    if (held < blamed_bytes_ / 2) return;
    blamed_bytes_ = std::max(blamed_bytes_, held);
    blamed_until_ = updated_ + kFreeingS;
}

MemoryStatus MemoryLimiter::for_guests(MemoryStatus machine) const {
    auto room = std::max<int64_t>(0, room_below(soft_limit(limits_.node), in_all_));
    machine.available = std::min(machine.available, static_cast<uint64_t>(room));
    machine.total = std::min(machine.total, limits_.node);
    return machine;
}

}  // namespace omx
