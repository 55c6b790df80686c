// The calls by which a deputy in a container follows an open that its node has answered. It cannot open a pin through
// the supervisor's /proc, as other deputies do.
#pragma once
#include "supervisor/files/containers/container_view.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

// Each returns the first of its calls. `number` is the descriptor that the guest has got.

// The supervisor opens the pin again, and passes that over a socket pair.
ToldCall open_by_passing(const DeputyThread&, std::shared_ptr<UniqueFd> pin, int flags, int number);
// An image never changes, so its path will do.
ToldCall open_by_path(const DeputyThread&, ContainerView::ImageFile, int flags, int number);

// Sets the flag if no Landlock rule keeps the thread from reading any file. Nothing if that cannot be found out.
std::optional<ToldCall> probe_landlock(const DeputyThread&, std::shared_ptr<bool> is_unconfined);

// Whether passing a descriptor finds a second free number, wherever the node has put the first.
bool has_numbers_for_passing(HomePid);

}  // namespace omx
