// Precompiled for this folder: these headers take longer to parse than most of its files do. No component's header
// belongs here, or a change to it would recompile everything.
#include <algorithm>
#include <deque>
#include <functional>
#include <unordered_set>

#include "protocol/event/alarm.h"
#include "protocol/transport/link.h"
#include "remote/process/records/guest.h"
