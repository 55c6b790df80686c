// The processes of all jobs that the caller may see, for `ps`, `top`, `jobs` and `ctl bring`.
#pragma once
#include <map>

#include "protocol/recovery/messages.h"
#include "protocol/transport/link.h"
#include "supervisor/links/control/control_client.h"

namespace omx {

class Json;

constexpr std::string_view kRunning = "running", kStopped = "stopped", kNotAnswering = "not answering";
constexpr std::string_view kStarting = "starting";

struct PsRow {
    PlacedFrame placed;
    std::string_view state = kRunning;
    uid_t uid = 0;
    std::string user;
    std::optional<checkpoint::ProtectionStatus> protection;
    pid_t supervisor = 0;
    double listed_at = 0;
    std::string job, job_name;
    std::string command;  // See add_command_lines.
    std::optional<NodeSilence> silence;
};
using PsRows = std::map<HomePid, PsRow>;

// A listing that is repeated saves a search of /proc, and may rarely lack a process that changes its supervisor.
enum class Listing : uint8_t { once, repeated };

struct Survey {
    PsRows rows;
    std::vector<JobListing> listings;  // One for each supervisor. Each that has a row has the identity of a job.
};
Survey survey_jobs(Listing, JobRequest);
inline PsRows collect_rows(Listing listing = Listing::once) { return survey_jobs(listing, JobRequest::identify).rows; }
void add_command_lines(PsRows&);
// It takes 10 ms if one is stopped.
void mark_stopped(PsRows&);

Json json_of(const PsRows&);
std::string as_clock(uint64_t ms);

}  // namespace omx
