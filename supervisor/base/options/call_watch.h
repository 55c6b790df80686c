// Why the system calls that a process makes at home are watched.
#pragma once
#include <cstdint>

namespace omx {

struct CallWatch {
    bool for_usage = false;        // See supervisor/lifecycle/tasks/usage_watch.h.
    uint16_t calls_for_ring = 0;   // That are still to be watched. See supervisor/lifecycle/exec/libuv_rings.h.
    uint16_t calls_for_texts = 0;  // Likewise. See HomeProcfs::follow_reader.
    // Of the command of a job that has lost a process. See supervisor/forwarding/signals/forced_exit.h.
    bool forces_exit = false;
    bool delays_exit = false;  // It stays in its exit stop while other processes clean up.
    bool exits_at_next_stop = false;
    bool forbids_success = false;  // See supervisor/lifecycle/tasks/job_failure.h.

    [[nodiscard]] bool changes_exit() const { return forces_exit || forbids_success; }
    [[nodiscard]] bool needs_every_call() const { return calls_for_ring > 0 || calls_for_texts > 0 || changes_exit(); }
    [[nodiscard]] bool is_on() const { return for_usage || needs_every_call(); }
};

}  // namespace omx
