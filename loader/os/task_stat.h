// /proc/PID/stat: numbers behind a name, which may have spaces and parentheses.
#pragma once
#include "protocol/base/types.h"
#include <cstdint>
#include <optional>
#include <string>

namespace omx {

class TaskStat {
public:
    // As proc_pid_stat(5) counts them. Times are ticks, `began` of CLOCK_BOOTTIME; `resident` is pages.
    enum Field { minor_faults = 10, major_faults = 12, user = 14, system = 15, began = 22, resident = 24, last_cpu = 39 };

    explicit TaskStat(std::string text) : text_(std::move(text)) {}
    // Of a process, by the number of any of its threads; of that thread alone if `thread` is one. Of who has ended no field is there.
    explicit TaskStat(HomePid, HomeTid thread = {});

    std::optional<uint64_t> number(int field) const;
    uint64_t operator[](int field) const { return number(field).value_or(0); }

private:
    std::string text_;
};

}  // namespace omx
