// What /proc says of a process that is stopped at its exec. Several components ask, and each file is read only once.
#pragma once
#include <optional>
#include <string>

#include "loader/os/task_status.h"
#include "supervisor/process/records/new_program.h"

namespace omx {

class ExecutedProgram {
public:
    explicit ExecutedProgram(HomePid pid) : pid_(pid), path_(program_of(pid)) {}

    [[nodiscard]] const std::string& path() const { return path_; }
    const TaskStatus& status() { return status_ ? *status_ : status_.emplace(pid_); }

private:
    HomePid pid_;
    std::string path_;
    std::optional<TaskStatus> status_;
};

}  // namespace omx
