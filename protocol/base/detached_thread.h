// Starts a thread that nobody joins, because it may wait for ever.
#pragma once
#include <functional>

namespace omx {

// The thread blocks every signal. False if it cannot be made.
bool start_detached_thread(std::function<void()> work);

}  // namespace omx
