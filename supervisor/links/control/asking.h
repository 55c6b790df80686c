// What commands ask the supervisors of running jobs: which job a process is in, and to move it.
#pragma once
#include <sys/types.h>

#include <optional>
#include <string>

#include "protocol/recovery/messages.h"
#include "protocol/wire/frames.h"
#include "supervisor/base/counters/remote_cpu_time.h"
#include "supervisor/base/options/steering.h"
#include "supervisor/links/control/job_inheritance.h"
#include "supervisor/links/control/job_status.h"

namespace omx {

// The supervisor that traces it. A process without one is in no job.
std::optional<pid_t> supervisor_of(HomePid);

struct StandingInJob {
    PlacedFrame placed;
    bool balanced = false;
    std::optional<checkpoint::ProtectionStatus> protection;
    std::optional<NodeSilence> silence;
};
// An error if it is in no job that we may ask, or its job does not answer.
Result<StandingInJob> standing_in_job(HomePid);

// Empty if it is in no job. From a supervisor that does not tell, it has the options of `given`.
Result<std::optional<JobInheritance>> inheritance_of(HomePid, const JobOptions& given);

// The default if it is in no job.
Steering steering_of(HomePid);

// From now on the first SIGINT calls off the journey that is waited for, as far as that can be. The second one ends us.
void let_interrupt_call_off();
bool was_interrupted();

// Waits until it is there, however long that takes; on a terminal it shows how far it is. `place`, for who is to go away, is a
// node's name or address; empty: the node of its job. For who is to be let go, it is the number of his next supervisor, if any.
// The answer is `done` or `other_node`: then nothing has happened. The error's code is EOWNERDEAD if the supervisor ended meanwhile.
// The next supervisor receives the process's CPU time in `carried`.
Result<MovedFrame> ask_to_move(HomePid, Wish, const std::string& place = {}, bool by_balancer = false,
                               RemoteCpuTime* carried = nullptr);
// The line for people: "1234 is on HOST:PORT: stood still …".
void say_it_moved(HomePid, std::string_view where, const MovedFrame&);

}  // namespace omx
