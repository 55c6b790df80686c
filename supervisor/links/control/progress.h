// The line that shows a person how far a journey is:
//
//   its memory goes, while it runs  [########------------]  104857 pages, 409.6 MiB  880 MiB/s  614 MiB, 0:01 left
#pragma once
#include <chrono>
#include <optional>
#include <string>

#include "protocol/wire/frames.h"

namespace omx {

class Progress {
public:
    using Time = std::chrono::steady_clock::time_point;
    // About so many bytes will travel; 0: nobody knows.
    explicit Progress(uint64_t expected) : expected_(expected) {}
    // Shorter than `columns`, so that it can be written over.
    std::string line(const MovedFrame&, Time now, size_t columns);

private:
    struct Seen { Time at; uint64_t bytes; };
    uint64_t expected_;
    std::optional<Seen> first_;      // of its memory
};

// Notices when a request has made no progress for a while.
class Stall {
public:
    Stall(std::chrono::seconds patience, Progress::Time now) : patience_(patience), since_(now) {}
    // True once for each stall. `last` is the supervisor's latest report.
    bool begins(const MovedFrame& last, Progress::Time now);

private:
    std::chrono::seconds patience_;
    Progress::Time since_;
    std::string text_;
    uint64_t bytes_ = 0;
    bool noticed_ = false;
};

// Of a terminal; 80 if it doesn't tell.
size_t columns_of(int fd);

}  // namespace omx
