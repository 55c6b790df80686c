// What a command asks a supervisor about its job, and the answer (docs/internals/jobs.md).
#pragma once
#include <chrono>

#include "protocol/wire/frames.h"
#include "supervisor/base/counters/job_identity.h"
#include "supervisor/base/counters/job_tally.h"

namespace omx {

// It stands in place of the pid in a request for the list. A change of
// the answer's encoding needs new numbers.
enum class JobRequest : uint8_t {
    none,
    identify,  // A `library` frame with a JobStatus precedes the list.
    describe,  // The same, with `totals` and `guests`.
    cancel,    // The job is recorded as cancelled. There is no list.
    kill,      // The same, and the supervisor kills each process that it has or gets.
    // The steps of a save (supervisor/saving/freeze/freeze_requests.h).
    gather,
    freeze,
    dump,
    end_saved,
    name_file,  // It precedes end_saved. The place is the next piece of the file's path, in hex.
    // The place is a node. The answer is `other_node` if the link does not lead there. There is no list.
    give_up,
    give_up_by_force,  // Even if the node answers.
};
constexpr bool gives_up_node(JobRequest request) { return request >= JobRequest::give_up; }
constexpr std::string_view kNodeStillAnswers =
    "it still answers. `omxsup ctl bring` fetches your processes without loss, and --force gives it up anyway";

// For so long a supervisor waits for its node before it answers a command. Commands wait longer for the supervisor.
constexpr std::chrono::milliseconds kNodePatience{1500};

// The body of a `silence` frame.
struct NodeSilence {
    std::string node;
    uint64_t silent_ms = 0;
};

inline JobRequest job_request_in(const AskFrame& ask) {
    bool is_one = ask.wish == Wish::list && ask.pid.value > 0 &&
                  ask.pid.value <= std::to_underlying(JobRequest::give_up_by_force);
    return is_one ? static_cast<JobRequest>(ask.pid.value) : JobRequest::none;
}

// Only the node knows what a guest has used in its present stay.
struct OpenStay {
    HomePid pid;
    float earlier_cpu_s = 0;
    uint64_t calls = 0;
};

struct JobStatus {
    JobIdentity identity;
    bool is_leader = false;
    JobTally tally;
    std::vector<HomePid> waiting;  // In the queue.
    Bytes totals;                  // Of a JobSummary. Those of a job's supervisors add up.
    std::vector<OpenStay> guests;
    uint32_t node_cpus = 0;
};

}  // namespace omx
