// Tells the user of `omxsup restore` why the job may not give its native result, and asks at a terminal. It owns the
// lines that have not been printed yet.
#pragma once
#include "supervisor/saving/restore/changed_files.h"
#include "supervisor/saving/restore/job_init.h"

namespace omx {

class RestoreWarnings {
public:
    // It compares the files that the job had closed.
    RestoreWarnings(const SavedJob&, JobFate, const FileTerms&, TransferMeter&);

    // The restored job is not going to save itself.
    void warn_of_ended_saves();
    [[nodiscard]] bool has_question() const;
    // Fails if the user declines. No file has been altered yet.
    Status ask();
    // Outputs have been truncated by now, and stderr may be one of them.
    void print(const std::vector<std::string>& notices, const JobInit&);

private:
    void warn(std::string_view line);

    const SavedJob& job_;
    std::string text_;
    bool needs_consent_ = false;
};

}  // namespace omx
