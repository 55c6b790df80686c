// Tells the user, once in a job, of work that a server outside the job will do (docs/reference/tasks.md). It owns the
// notices that have been given.
#pragma once
#include <set>

#include "supervisor/process/records/deputies.h"
#include "supervisor/process/records/executed_program.h"

namespace omx {

class EscapeNotices {
public:
    EscapeNotices(const JobSetup& setup, JobReport& report) : setup_(setup), report_(report) {}

    // The process is stopped behind its exec.
    void on_exec(const DeputyProcess&, ExecutedProgram&, const Judgement&);
    // Says a line for the job, which may be another supervisor's, unless it repeats a notice.
    void say(const std::string& line);

private:
    const JobSetup& setup_;
    JobReport& report_;

    std::set<std::string> given_;
};

}  // namespace omx
