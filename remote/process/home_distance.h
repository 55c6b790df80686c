// How far away a guest's home is, which decides between a lane and the worker's own answers (docs/delegations.md).
#pragma once
#include <algorithm>
#include <chrono>
#include <cstdint>

namespace omx {

class HomeDistance {
public:
    // Calls may block at home, so only the fastest one measures the link.
    void note_round_trip(std::chrono::nanoseconds time) { fastest_ = std::min(fastest_, time); }
    // A round trip over a lane then costs less than the notifications for a small file.
    [[nodiscard]] bool is_near() const { return fastest_ < std::chrono::microseconds(80); }
    // A delegation saves the round trip, but copies the data more often than a lane.
    [[nodiscard]] bool favours_forwarding(uint64_t bytes) const {
        constexpr uint64_t kMinBytes = 128 << 10, kBytesPerNs = 4;
        return bytes > kMinBytes && bytes / kBytesPerNs > static_cast<uint64_t>(fastest_.count());
    }

private:
    std::chrono::nanoseconds fastest_ = std::chrono::nanoseconds::max();
};

}  // namespace omx
