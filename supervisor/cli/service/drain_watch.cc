#include "supervisor/cli/service/drain_watch.h"

#include <fmt/core.h>

#include <map>
#include <ranges>

namespace omx {

bool DrainWatch::has_stalled(const std::vector<GuestRow>& guests, uint64_t link_bytes, double now) {
    constexpr uint64_t kTrafficBytes = 256 << 10;
    constexpr double kSlowBytesPerS = 2 << 20;
    if (guests.size() < fewest_guests_) fewest_guests_ = guests.size(), last_departure_ = last_traffic_ = now;
    // The count falls when a connection is closed.
    if (link_bytes >= link_bytes_ + kTrafficBytes) link_bytes_ = link_bytes, last_traffic_ = now;
    link_bytes_ = std::min(link_bytes_, link_bytes);
    double bytes = 0;
    for (const auto& guest : guests) bytes += static_cast<double>(guest.resident_bytes);
    // Mounts use the same port, so traffic counts only for as long as the guests' memory could explain it.
    return now - last_traffic_ >= kQuietS || now - last_departure_ >= 2 * kQuietS + bytes / kSlowBytesPerS;
}

std::string guests_by_owner(const std::vector<GuestRow>& guests) {
    constexpr size_t kMostOwners = 5;
    std::map<std::string, std::vector<std::string>> programs;
    for (const auto& guest : guests) programs[guest.owner].push_back(guest.program);
    std::string text;
    for (const auto& [owner, its] : programs | std::views::take(kMostOwners))
        text += fmt::format("{}{} of {} ({})", text.empty() ? "" : ", ", its.size(), owner, its.front());
    return programs.size() > kMostOwners ? text + ", and more of other homes" : text;
}

}  // namespace omx
