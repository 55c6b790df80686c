// The plain records of a job that the balancer places.
#pragma once
#include <cstdint>
#include <string>

#include "protocol/cluster/task_messages.h"
#include "protocol/wire/frames.h"

namespace omx {

struct BalancingOptions {
    std::string daemon;  // The name of its socket. Empty: the job is not balanced.
    // Descriptors to copy, or -1. `omxsup attach` holds the other end of `tie`: it sees the end of the last supervisor
    // there, and asks all of them to end by writing a byte.
    int messages = -1, stats = -1, trace = -1, tie = -1;
};

// What the supervisor itself knows of a balanced process.
struct BalancedProcess {
    HomePid pid;
    std::string program;
    std::string node;  // Its address. Empty: the process is at home.
    std::string reason;
    bool in_transit = false;
    uint32_t moves = 0;
    uint64_t calls = 0;  // Forwarded so far.
    // As in ProcessReport.
    bool is_evicted = false;
    uint64_t awaited_bytes = 0;
    bool allows_richer_cpus = false;
    std::vector<CpuFeatures> suspects;
    PlacementRules rules;
    bool stays_with_sharers = false;
    HomePid task;       // As in ProcessDetail.
    double link_s = 0;  // As LinkTimes counts it.
    bool is_in_call = false, is_stopped = false;
    ProgramRun descendants;  // Those that have ended.
    bool was_mostly_exposed = false;
};

}  // namespace omx
