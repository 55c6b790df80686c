// Lets a thread that runs its program at home go on from a stop, without noticing it.
#pragma once
#include "supervisor/process/records/deputies.h"

namespace omx {

void go_on_at_home(const DeputyProcess&, HomeTid, int signal = 0);
void wait_on_at_home(DeputyThread&);
std::optional<std::chrono::nanoseconds> slept(const DeputyThread&);

inline bool may_be_let_go(const DeputyProcess& p) {
    return p.state.is_to_detach() && p.may_begin(Operation::detach) == Permission::yes;
}

}  // namespace omx
