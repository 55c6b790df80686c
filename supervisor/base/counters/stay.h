// The time that one program of a process has spent on one machine, for --summary and --timeline.
#pragma once
#include "protocol/base/types.h"
#include "protocol/cluster/task_messages.h"

namespace omx {

struct Stay {
    HomePid pid;
    std::string program;
    std::string node;  // Empty: home.
    double began = 0, ended = 0;
    float cpu_s = 0;
    bool follows_move = false;  // It began with a migration.
    std::string reason;         // Why it was at home.
    Bottleneck bottleneck = Bottleneck::unknown;
    uint64_t calls = 0;  // Forwarded.
    uint32_t node_cpus = 0;
};

}  // namespace omx
