// What is kept of a job, and the text of its file (docs/internals/jobs.md).
#pragma once
#include "protocol/base/result.h"
#include "supervisor/base/counters/job_identity.h"
#include "supervisor/base/counters/job_tally.h"

namespace omx {

struct JobRecord {
    static constexpr size_t kMaxFileBytes = 64 << 10, kMaxMachines = 100;
    static constexpr std::string_view kEnded = "ended", kCancelled = "cancelled", kDetached = "detached",
                                      kSaved = "saved";

    struct Machine {
        std::string name;
        uint64_t cpu_ms = 0;
        bool operator==(const Machine&) const = default;
    };

    JobIdentity identity;
    std::string state, home;
    std::optional<int> wait_status;  // Of its command.
    uint64_t elapsed_ms = 0, cpu_ms = 0, peak_bytes = 0, recovered = 0, lost = 0;
    bool is_partial = false;  // As in JobTally.
    uint64_t machine_count = 0;
    std::vector<Machine> machines;     // The busiest first, and at most kMaxMachines.
    std::vector<std::string> summary;  // The lines of --summary.
    std::vector<LostProcess> losses;   // As in JobTally.
    std::string save_file;             // Of the save that has ended it, or else of --save-to.

    // By its id, its name, or a pid of this machine.
    [[nodiscard]] bool is_called(const std::string& word) const;
    // A job of this machine as it stands now, without its CPU time.
    static JobRecord of(const JobIdentity&, const JobTally&);
};

std::string format_job_record(const JobRecord&);
// The error continues a sentence that begins with the file's name.
Result<JobRecord> parse_job_record(std::string_view text);

}  // namespace omx
