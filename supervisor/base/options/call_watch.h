// Why the system calls that a process makes at home are watched.
#pragma once
#include <cstdint>

namespace omx {

struct CallWatch {
    bool for_usage = false;        // See supervisor/lifecycle/tasks/usage_watch.h.
    uint16_t calls_for_ring = 0;   // That are still to be watched. See supervisor/lifecycle/exec/libuv_rings.h.
    uint16_t calls_for_texts = 0;  // Likewise. See HomeProcfs::follow_reader.

    [[nodiscard]] bool is_on() const { return for_usage || calls_for_ring > 0 || calls_for_texts > 0; }
};

}  // namespace omx
