#include "policy/memory/memory_gauge.h"

#include <cmath>
#include <utility>

namespace omx {
namespace {

constexpr double kGrowthWindowS = 2, kLeastSpanS = 1, kForgetGrowthS = 120;
constexpr double kStallingShare = 0.1;
constexpr float kNoticeableBytes = 4 * kMib;

}  // namespace

double reserve_of(double total) { return std::min(total / 4, std::clamp(total / 16, 48.0 * kMib, 1024.0 * kMib)); }

void MemoryGauge::record(const MemoryStatus& status, double now) {
    Sample sample{now, static_cast<double>(status.available), static_cast<double>(status.stalled_us) / 1e6};
    domain_ = status.domain;
    total_ = static_cast<double>(status.total);
    // A process that leaves frees nothing before it has left. Its buffers count as growth, which errs on the safe side.
    bool is_disturbed = std::ranges::any_of(moves_, [](auto& each) {
        const auto& move = each.second;
        return (move.until > 0 ? std::abs(move.bytes) : move.bytes) >= kNoticeableBytes;
    });
    if (samples_.empty())
        samples_.push_back(sample);
    else
        is_disturbed ? extend_trend(sample) : follow_trend(sample);
    std::erase_if(moves_, [now](auto& move) { return move.second.until > 0 && move.second.until <= now; });
}

void MemoryGauge::follow_trend(const Sample& sample) {
    const auto& last = samples_.back();
    grown_ = std::max(
        0.0, grown_ * std::exp((last.time - sample.time) / kForgetGrowthS) + last.available - sample.available);
    samples_.push_back(sample);
    while (samples_.size() > 2 && sample.time - samples_[1].time >= kGrowthWindowS) samples_.pop_front();
    const auto& first = samples_.front();
    double span_s = std::max(kLeastSpanS, sample.time - first.time);
    growth_ = std::max(0.0, (first.available - sample.available) / span_s);
    // Streaming a big file stalls too, but leaves the cache available.
    is_stalling_ = (sample.stalled_s - first.stalled_s) / span_s > kStallingShare && sample.available < total_ / 4;
}

// Memory that a move brings or takes is no trend, so the trend from before it is kept.
void MemoryGauge::extend_trend(const Sample& sample) {
    grown_ += growth_ * (sample.time - samples_.back().time);
    samples_ = {{sample.time - kGrowthWindowS, sample.available + growth_ * kGrowthWindowS, sample.stalled_s}, sample};
    is_stalling_ = false;
}

void MemoryGauge::begin_move(MoveKey key, float bytes, float growth) {
    moves_[key] = {bytes, growth, samples_.empty() ? 0 : samples_.back().time};
}

void MemoryGauge::end_move(MoveKey key, bool moved, double now) {
    constexpr double kFreeingS = 0.5, kFreedBytesPerS = 2e9;
    auto found = moves_.find(key);
    if (found == moves_.end()) return;
    auto& move = found->second;
    if (!moved || samples_.empty()) return void(moves_.erase(found));
    growth_ = std::max(0.0, growth_ + std::exchange(move.growth, 0));
    move.until = move.bytes > 0 ? now : now + kFreeingS - move.bytes / kFreedBytesPerS;
    move.available_at_end = samples_.back().available;
}

void MemoryGauge::follow_moves_of(const MemoryGauge& other, uint64_t own, double now) {
    if (samples_.empty() || domain_ != other.domain_) return;
    for (const auto& [key, move] : other.moves_)
        if (key.first != own && move.until == 0) moves_.emplace(key, move);
    for (const auto& [key, move] : moves_)
        if (key.first != 0 && move.until == 0 && (!other.moves_.contains(key) || other.moves_.at(key).until > 0))
            end_move(key, true, now);
}

MemoryOutlook MemoryGauge::outlook(Counting counting) const {
    if (samples_.empty()) return {};
    double available = samples_.back().available;
    MemoryOutlook outlook{.free_bytes = static_cast<float>(available),
                          .reserve_bytes = static_cast<float>(reserve_of(total_)),
                          .growth = static_cast<float>(growth_),
                          .trend_s = static_cast<float>(growth_ > 0 ? grown_ / growth_ : 0)};
    // What the kernel calls available is in use by tasks that stall for it.
    if (is_stalling_) outlook.free_bytes = 0;
    for (const auto& [key, move] : moves_) {
        if (counting == (move.bytes < 0 ? Counting::arrivals : Counting::departures)) continue;
        auto freed = static_cast<float>(move.until > 0 ? std::max(0.0, available - move.available_at_end) : 0);
        outlook.add(move.bytes < 0 ? std::min(0.0F, move.bytes + freed) : move.bytes, move.growth);
    }
    find_low_point(outlook);
    return outlook;
}

// Memory is lowest just before one of the departures ends.
void MemoryGauge::find_low_point(MemoryOutlook& outlook) const {
    std::multimap<double, const PendingMove*, std::greater<>> last_first;
    for (const auto& [key, move] : moves_)
        if (move.bytes < 0 && move.until == 0) last_first.emplace(move.began - move.bytes / kUsualBytesPerS, &move);
    auto before = outlook;
    for (auto [due, move] : last_first) {
        before.add(-move->bytes, -move->growth);
        auto in_s = static_cast<float>(std::max(0.0, due - samples_.back().time));
        if (float left = before.spare_in(in_s) + before.reserve_bytes; left < outlook.low_bytes) {
            outlook.low_bytes = left;
            outlook.low_in_s = in_s;
        }
    }
}

}  // namespace omx
