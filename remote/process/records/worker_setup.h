// What a session hands to its worker. It does not change afterwards.
#pragma once
#include <chrono>
#include <optional>
#include <string>

#include "protocol/transport/link.h"
#include "remote/base/guest_clocks.h"
#include "remote/base/scheduling.h"
#include "remote/base/task_board.h"
#include "remote/files/contents/cache_connection.h"
#include "remote/process/start/cpu_difference.h"
#include "remote/process/start/cpu_numbering.h"
#include "remote/process/traps/filter.h"

namespace omx {

struct WorkerSetup {
    std::optional<CacheClient> cache;
    UniqueFd ns_last_pid;  // /proc/sys/kernel/ns_last_pid, open for writing
    GuestClocks clocks;
    FilterProgram filter;
    std::optional<SchedulingHere> scheduling;
    bool uses_stops = false;                   // Trapped calls are ptrace stops (call_stops.h).
    bool has_daemon = false;                   // The daemon can be reached over side_door.
    UniqueFd side_door;                        // Home's further connections arrive here: a reconnected link, and pages.
    std::chrono::milliseconds grace{0};        // How long guests wait for home to reconnect.
    std::chrono::milliseconds orphan_time{0};  // The same if home has gone silent, as a sleeping laptop does.
    unsigned patience_s = kPatienceSeconds;
    std::string lanes = "auto";  // When call sites are rewritten: auto, off, always.
    bool sync_wake_up = true, waitid = true, procmap_query = true, userfaultfd = true, lends_memory = true,
         precopy = true, rooms = true, write_tracking = true, snapshots = true, load = true,
         quiet_clones = true;  // Each is used only if the kernel has it.
    uint64_t lazy_above = 0;   // A larger file is mapped without being fetched as a whole.
    uint64_t lazy_bytes = UINT64_MAX;
    Features features;
    UniqueFd exports;  // Leads to the node's file server.
    CpuDifference cpu;
    bool loads_code_at_home = false;          // Guests see CPU features that home lacks.
    std::unique_ptr<CpuNumbering> numbering;  // Null unless CPU numbers are folded.
    TaskQuota tasks;
    int guest_nice = 0;
    std::string owner;  // The job's owner, for the node's log. If it is empty, nothing is logged.
};

}  // namespace omx
