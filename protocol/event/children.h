// How loops and bells hear that wait4(-1, __WALL) would find something: a traced thread has stopped, or somebody has ended. By
// io_uring's waitid (Linux 6.7) that is one hand-over. Else SIGCHLD says it, which costs a signal sent and read for each stop:
// a fifth of what a stop takes altogether.
#pragma once
#include "protocol/base/unique_fd.h"
#include <liburing.h>

namespace omx {

bool can_wait_for_children(io_uring&);
// Completes with 0 when there is something, which stays to be taken by wait4, or with -ECHILD if we have no child.
void prepare_wait_for_children(io_uring_sqe*);
// Stops needn't send SIGCHLD any more.
void hush_stops();

// For all others: readable while SIGCHLD, which has to be blocked, is pending.
UniqueFd signals_of_children();
void forget_signals_of_children(int fd);

}  // namespace omx
