// Adds files and code to a program before its first instruction. The files need no place in its file system: they are
// memfds, which it opens through /proc/self/fd.
#pragma once
#include "supervisor/programs/policy/job_policy.h"

namespace omx {

class BorrowedThread;

class ExecAdditions {
public:
    struct File {
        int descriptor = 0;  // It is closed at the next exec.
        std::string path;
    };

    // The process is stopped behind its exec, at `stop`.
    ExecAdditions(DeputyInjector& injector, HomePid pid, JobPolicy::AfterExec stop)
        : injector_(injector), pid_(pid), stop_(stop) {}

    // Empty if the process could not open it. After either call it may have ended.
    std::optional<File> give_file(std::string_view content);
    bool map_code_page(uint64_t address);
    [[nodiscard]] JobPolicy::AfterExec stop() const { return stop_; }

private:
    Result<int> inject(const std::function<Result<int>(BorrowedThread&)>&);

    DeputyInjector& injector_;
    HomePid pid_;
    JobPolicy::AfterExec stop_;
};

}  // namespace omx
