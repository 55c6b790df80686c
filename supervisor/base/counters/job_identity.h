// What tells one job from another (docs/internals/jobs.md). All supervisors of a job have the same.
#pragma once
#include <span>

#include "protocol/base/types.h"
#include "protocol/wire/codec.h"
#include "supervisor/base/counters/job_tally.h"

namespace omx {

struct JobIdentity {
    std::string id, name, command;
    HomePid pid;              // Of `omxsup run`, or of the attached process.
    uint64_t started_ms = 0;  // Unix time.
    uint64_t monotonic_ms = 0;

    // A job that begins now.
    static JobIdentity create(std::string name, std::string command, HomePid);
    // For a job of which only its command's process is known.
    static JobIdentity around(const KnownProcess&);
    [[nodiscard]] uint64_t age_ms() const;
    [[nodiscard]] const std::string& label() const { return name.empty() ? id : name; }
};

// Printable and bounded. A word is quoted if a shell would split it or interpret it.
std::string as_command_line(std::span<const std::string> words);
// The same for a running process. It is empty if that has ended, or is stuck behind a file server.
std::string command_line_at_home(HomePid);

}  // namespace omx
