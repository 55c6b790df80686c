#include "loader/procfs/core_limit.h"
#include "loader/procfs/proc_files.h"
#include "protocol/base/descriptor_io.h"
#include <csignal>

namespace omx {

namespace {
// A limit is for files: what goes to a program, or to a socket, isn't held to it.
uint64_t least_limit() {
    constexpr uint64_t kHeadOfCore = 4096;
    auto pattern = first_line("/proc/sys/kernel/core_pattern");
    return pattern.starts_with('|') || pattern.starts_with('@') ? 0 : kHeadOfCore;
}
}  // namespace

Result<CoreLimit> core_limit(std::string_view limits) {
    CoreLimit core{.least = least_limit()};
    uint64_t hard = 0;
    OMX_TRY(parse_limit(limits, "Max core file size", core.soft, hard));
    return core;
}

bool leaves_core(int signal) {
    switch (signal) {
        case SIGQUIT: case SIGILL: case SIGTRAP: case SIGABRT: case SIGFPE: case SIGSEGV: case SIGBUS: case SIGSYS:
        case SIGXCPU: case SIGXFSZ: return true;
        default: return false;
    }
}

}  // namespace omx
