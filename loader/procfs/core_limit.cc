#include "loader/procfs/core_limit.h"
#include "loader/procfs/proc_files.h"
#include <csignal>
#include <fcntl.h>
#include <unistd.h>

namespace omx {

namespace {
// A limit is for files: what goes to a program, or to a socket, isn't held to it.
uint64_t least_limit() {
    constexpr uint64_t kHeadOfCore = 4096;
    UniqueFd pattern(open("/proc/sys/kernel/core_pattern", O_RDONLY | O_CLOEXEC));
    char first = 0;
    bool known = pattern && pread(pattern.get(), &first, 1, 0) == 1;
    return known && (first == '|' || first == '@') ? 0 : kHeadOfCore;
}
}  // namespace

CoreLimit core_limit(uint64_t soft) { return {.soft = soft, .least = least_limit()}; }

Result<CoreLimit> core_limit(std::string_view limits) {
    auto core = core_limit(0);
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
