// Waiting for one traced thread, whose stop is certain to come at once unless it is killed.
#pragma once
#include "protocol/base/types.h"
#include <optional>

namespace omx {

// The wait status of its next stop, which stays to be taken by waitpid(2). nullopt: it has ended, which is left for its tracer's loop
// to hear, or is none of ours any more. waitpid itself won't do: a main thread's end is told only when its tracer has seen to those of
// all others (delay_group_leader() in the kernel's exit.c).
std::optional<int> await_stop(HomeTid);
// The same, and taken.
std::optional<int> take_stop(HomeTid);

// A stop that waitpid(2) has given is handled later. Until it is taken again, the two functions above find it.
void put_back_stop(HomeTid, int status);
bool has_put_back_stop(HomeTid);
std::optional<int> take_put_back_stop(HomeTid);

}  // namespace omx
