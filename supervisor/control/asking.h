// What commands ask the supervisors of running jobs: where their processes are (`omxsup ps`), and to move one.
#pragma once
#include <sys/types.h>

#include <optional>
#include <string>

#include "protocol/wire/frames.h"

namespace omx {

struct PsOptions { bool json = false; };

// 0, or 125 with one line that says why.
int ps_main(const PsOptions&);

// The supervisor that traces it, if one does.
std::optional<pid_t> supervisor_of(HomePid);
// … or whose resident it is (residents.h). nullopt: it is in no job.
std::optional<pid_t> job_of(HomePid);

struct StandingInJob {
    PlacedFrame placed;
    bool balanced = false;
};
// nullopt: it is in no job that we may ask.
std::optional<StandingInJob> standing_in_job(HomePid);

// From now on the first SIGINT calls off the journey that is waited for, as far as that can be. The second one ends us.
void let_interrupt_call_off();
bool was_interrupted();

// Waits until it is there, however long that takes; on a terminal it shows how far it is. `place`, for who is to go away, is a
// node's name or address; empty: the node of its job. For who is to be let go, it is the number of his next supervisor, if any.
// The answer is `done` or `other_node`: then nothing has happened.
Result<MovedFrame> ask_to_move(HomePid, Wish, const std::string& place = {}, bool by_balancer = false);
// The line for people: "1234 is on HOST:PORT: stood still …".
void say_it_moved(HomePid, std::string_view where, const MovedFrame&);

}  // namespace omx
