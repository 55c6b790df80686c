// A snapshot is a state of home that nothing invalidates. A process may use it while it cannot know of a later one: it
// then sees what it would have seen had it run faster (docs/file-cache.md#snapshots).
#pragma once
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
