// Whether a process that dies leaves a core file: by its signal, its limit, and how home writes them (core(5)).
#pragma once
#include "protocol/base/result.h"
#include <cstdint>
#include <string_view>

namespace omx {

struct CoreLimit {
    uint64_t soft = 0;
    uint64_t least = UINT64_MAX;       // below it home's kernel writes none
    // The kernel's word for none in any case: else a program that takes cores in could leave one to itself.
    static constexpr uint64_t kNever = 1;
    bool allows() const { return soft >= least && soft != kNever; }
};

// By the text of /proc/PID/limits.
Result<CoreLimit> core_limit(std::string_view limits);

// By its default action.
bool leaves_core(int signal);

}  // namespace omx
