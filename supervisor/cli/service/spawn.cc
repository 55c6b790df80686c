#include "supervisor/cli/service/spawn.h"

#include <spawn.h>
#include <sys/mman.h>

#include "loader/os/cpu_usage.h"
#include "protocol/base/child_process.h"
#include "protocol/base/unique_fd.h"

namespace omx {

Result<pid_t> spawn_detached(Words words, int output, char* const* environment) {
    return spawn({.words = std::move(words),
                  .descriptors = {SpawnRequest::kNull, output, output},
                  .closes_other_descriptors = true,
                  .flags = POSIX_SPAWN_SETSID | POSIX_SPAWN_SETSIGDEF,
                  .directory = "/",
                  .environment = environment});
}

CommandOutcome outcome_of(Words words) {
    UniqueFd output(memfd_create("output", MFD_CLOEXEC));
    if (!output) return {false, fail_errno("memfd_create").error().what};
    auto pid = spawn_detached(std::move(words), output.get(), environ);
    if (!pid) return {false, pid.error().what};
    return {reap_child(*pid) == 0, read_proc_file(fmt::format("/proc/self/fd/{}", output.get()))};
}

}  // namespace omx
