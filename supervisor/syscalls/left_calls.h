// Ends the forwarded calls that a frozen guest has left, where they can be restarted, and keeps their results.
#pragma once
#include "supervisor/process/deputies.h"

namespace omx {

void leave_calls(DeputyProcess&);
void leave_call(DeputyThread&);
bool may_be_left(const DeputyThread&);
bool goes_on_alone(const DeputyThread&);
std::optional<TimeLeft> time_left_of(const ActiveCall&, uint16_t restart);
void keep_result(DeputyThread&);
void keep_result(DeputyThread&, const ActiveCall&, const ReplyHead&);

}  // namespace omx
