// Gives a new program files that need no place in its file system: memfds, which it opens through /proc/self/fd.
#pragma once
#include "supervisor/rules/job_policy.h"

namespace omx {

class MemoryFiles {
public:
    struct File {
        int descriptor = 0;  // It is closed at the next exec.
        std::string path;
    };

    // The process is stopped behind its exec, at `stop`.
    MemoryFiles(DeputyInjector& injector, HomePid pid, JobPolicy::AfterExec stop)
        : injector_(injector), pid_(pid), stop_(stop) {}

    // Empty if the process could not open it. Its record may be gone afterwards.
    std::optional<File> give(std::string_view content);
    [[nodiscard]] JobPolicy::AfterExec stop() const { return stop_; }

private:
    DeputyInjector& injector_;
    HomePid pid_;
    JobPolicy::AfterExec stop_;
};

}  // namespace omx
