// A snapshot is a state of home that nothing invalidates. A process may use it while it cannot know of a later one: it
// then sees what it would have seen had it run faster (docs/internals/file-cache.md#snapshots).
#pragma once
#include <array>
#include <chrono>
#include <cstdint>

namespace omx {

// Orders what the node hears from home and what its guests do without waiting for home.
using Moment = uint64_t;

// How long the node uses anything that home has not promised to invalidate unasked.
constexpr std::chrono::milliseconds kCacheExpiry{50};

struct SnapshotTime {
    Moment moment = 0;
    std::chrono::steady_clock::time_point taken = std::chrono::steady_clock::now();
};

// When guests last changed each file without waiting for home. What home has said of a file in reply to a call that
// was sent before then lacks that change. Files may share an entry, which costs only a round trip.
class LateChanges {
public:
    using Clock = std::chrono::steady_clock;
    void note(uint64_t inode) { latest_[inode % latest_.size()] = Clock::now(); }
    [[nodiscard]] bool crosses(uint64_t inode, Clock::time_point sent) const {
        return latest_[inode % latest_.size()] >= sent;
    }

private:
    std::array<Clock::time_point, 251> latest_{};
};

class Moments {
public:
    Moment advance() { return ++now_; }
    void note_names() { of_names_ = now_; }
    [[nodiscard]] Moment now() const { return now_; }
    // No cached name is newer than this.
    [[nodiscard]] Moment of_names() const { return of_names_; }

private:
    Moment now_ = 0, of_names_ = 0;
};

}  // namespace omx
