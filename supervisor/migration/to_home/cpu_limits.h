// Enforces RLIMIT_CPU for processes at home that have used CPU time on nodes, which home's kernel does not count. It
// reads the limit at each look, so a change needs no notice. It may call the services.
#pragma once
#include "protocol/event/alarm.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

// The CPU time that counts against the limit of a process which is at home. Nothing if it has ended.
std::optional<std::chrono::nanoseconds> time_against_limit(const DeputyProcess&);

class CpuLimits {
public:
    CpuLimits(Loop& loop, ProcessTable& table) : table_(table), alarm_(loop, [this] { look(); }) {}

    // Such a process may have begun to run at home. The looks go on for as long as there is one.
    void look_soon();

private:
    void look();

    ProcessTable& table_;
    Alarm alarm_;
    bool looks_soon_ = false;
};

}  // namespace omx
