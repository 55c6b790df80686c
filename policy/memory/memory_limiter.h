// Decides which jobs on a node have outgrown a memory limit. It does no I/O and reads no clock.
#pragma once
#include <algorithm>
#include <map>
#include <string_view>
#include <vector>

#include "loader/os/memory_left.h"

namespace omx {

constexpr uint64_t kUnlimited = INT64_MAX;

struct MemoryLimits {
    uint64_t node = kUnlimited, job = kUnlimited;
};

// Guests are stopped at this point below a limit, since they grow between two samples.
uint64_t soft_limit(uint64_t limit);

struct MemoryVerdict {
    enum class Limit : uint8_t { job, node, machine };
    uint64_t excess_bytes = 0;  // That the job has to give up. 0: it may go on.
    Limit limit = Limit::job;

    [[nodiscard]] uint64_t packed() const { return excess_bytes << 2 | static_cast<uint64_t>(limit); }
    static MemoryVerdict unpacked(uint64_t word) {
        return {word >> 2, static_cast<Limit>(std::min<uint64_t>(word & 3, 2))};
    }
    [[nodiscard]] std::string_view reason() const;
};

class MemoryLimiter {
public:
    struct Job {
        uint64_t bytes = 0;
        MemoryVerdict verdict;
        uint64_t ceiling = kUnlimited;  // With this hard limit, it runs out of memory before any other job does.
        double recent_bytes = 0;        // Follows `bytes` with a lag, which tells a hog from a job that is merely big.
        uint64_t bytes_at_onset = 0;    // When the node last became short.
    };
    using Usage = std::map<int, uint64_t>;

    explicit MemoryLimiter(MemoryLimits limits) : limits_(limits) {}
    void set_limits(MemoryLimits limits) { limits_ = limits; }

    // `in_all` includes what no job owns any more, such as cached files. Returns the time until the next sample.
    double update(const Usage&, uint64_t in_all, const MemoryStatus& machine, double now);
    [[nodiscard]] const std::map<int, Job>& jobs() const { return jobs_; }
    // The machine's memory as far as guests may use it.
    [[nodiscard]] MemoryStatus for_guests(MemoryStatus machine) const;

private:
    void blame(int64_t excess, MemoryVerdict::Limit, const std::vector<int>& blamed_before);

    MemoryLimits limits_;
    std::map<int, Job> jobs_;
    uint64_t in_all_ = 0;
    double updated_ = 0;
    uint64_t blamed_bytes_ = 0;  // What the blamed jobs held lately. Freeing it lags behind their exit.
    double blamed_until_ = 0;
};

}  // namespace omx
