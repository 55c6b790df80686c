#include "protocol/compression/compression_policy.h"

#include <algorithm>
#include <utility>

namespace omx {
namespace {

constexpr size_t kWindowBytes = 1 << 20;
// Compression shortens the waits that justify it. So a measurement holds for this much data, and is then repeated.
constexpr size_t kMeasurementLifeBytes = 128 << 20;
// LZ4 is hardly faster than this on ordinary data.
constexpr double kFastBytesPerSecond = 400e6;
// For the receiver, which unpacks in about a quarter of the time.
constexpr double kCostFactor = 1.25;
constexpr unsigned kLongestPauseFrames = 32;

}  // namespace

bool CompressionPolicy::note_sent(size_t bytes, double waited) {
    window_bytes_ += bytes;
    window_sends_ += bytes > 0;
    window_wait_ += waited;
    return window_bytes_ >= kWindowBytes;
}

// A socket is also full when either end lacks CPU time, which compressing would make worse. And it is never full if
// each piece has to be asked for, however slow the network is. Compressing does not shorten those round trips.
double CompressionPolicy::time_on_network(const NetworkSample& network) {
    double busy = network.busy_time - std::exchange(former_busy_time_, network.busy_time);
    double at_rate = network.bytes_per_second > 0 ? static_cast<double>(window_bytes_) / network.bytes_per_second : 0;
    return std::max({0.0, std::min(busy, window_wait_), std::min(busy, at_rate) - window_sends_ * network.round_trip});
}

// A stall makes one window slow, and a slow link all of them.
void CompressionPolicy::end_window(const std::optional<NetworkSample>& network) {
    std::shift_left(recent_waits_.begin(), recent_waits_.end(), 1);
    recent_waits_.back() = (network ? time_on_network(*network) : window_wait_) / static_cast<double>(window_bytes_);
    window_bytes_ = 0;
    window_sends_ = 0;
    window_wait_ = 0;
    double wait = std::ranges::min(recent_waits_);
    if (wait < wait_per_byte_ && bytes_since_measured_ < kMeasurementLifeBytes) return;
    wait_per_byte_ = wait;
    bytes_since_measured_ = 0;
}

bool CompressionPolicy::should_try(size_t bytes) {
    bytes_since_measured_ += bytes;
    if (wait_per_byte_ * kFastBytesPerSecond < 1) return false;
    if (frames_to_skip_ == 0) return true;
    frames_to_skip_--;
    return false;
}

void CompressionPolicy::note_try(size_t saved_bytes, double cpu_time) {
    bool has_paid = static_cast<double>(saved_bytes) * wait_per_byte_ > cpu_time * kCostFactor;
    frames_to_skip_ = has_paid ? 0 : pause_;
    pause_ = has_paid ? 0 : std::clamp(2 * pause_, 1U, kLongestPauseFrames);
}

}  // namespace omx
