// Ends the forwarded calls that a frozen guest has left, where they can be restarted, and keeps their results.
#pragma once
#include "supervisor/process/records/deputies.h"

namespace omx {

void leave_calls(DeputyProcess&);
void leave_call(DeputyThread&);
bool may_be_left(const DeputyThread&);
bool goes_on_alone(const DeputyThread&);
// A node asks for the offset before each long transfer, also one that the deputy is still making. Its thread cannot
// stop until it has the answer, so that must not wait for a pipe or socket whose reader has been stopped.
bool probes_stream_in_use(const DeputyThread&, const CallHead&);
std::optional<TimeLeft> time_left_of(const ActiveCall&, uint16_t restart);
void keep_result(DeputyThread&);
void keep_result(DeputyThread&, const ActiveCall&, const ReplyHead&);
// A half-done write cannot be left, but its rest can wait while the deputy maps the memory of a process that comes
// home.
bool may_put_write_aside(const DeputyThread&);
// That migration has been committed or aborted.
void take_up_writes(DeputyProcess&, DeputyInjector&);

}  // namespace omx
