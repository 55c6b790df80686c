// Compares the files that a saved job had open or mapped with those of this machine, and puts back what may be put
// back. It owns what is to be done about each one that differs.
#pragma once
#include <set>

#include "supervisor/saving/dump/outside_holders.h"
#include "supervisor/saving/file/save_reader.h"

namespace omx {

struct FileTerms {
    std::string save_file;
    std::set<std::string> accepted;  // Real paths.
    bool may_truncate = false;
    bool has_run_on = true;  // It is false only if that is known.
};

class ChangedFiles {
public:
    // It changes no file, but fits the job to those that it has to take as they are. The error has a line for each
    // file that is in the way.
    static Result<ChangedFiles> check(SavedJob&, FileTerms, TransferMeter&);

    // Makes the temporary files again that a reboot has deleted, and the accepted outputs that are missing.
    Status recreate(SaveReader&, TransferMeter&) const;
    // Moves the end of each output that has grown into a file beside the save.
    Status truncate();
    // What the user has to be told about all that.
    [[nodiscard]] const std::vector<std::string>& notices() const { return notices_; }

private:
    ChangedFiles(SavedJob& job, FileTerms terms) : job_(job), terms_(std::move(terms)) {}

    // The errors say what is in the way.
    Status check_data_file(uint32_t object, TransferMeter&);
    Status on_growth(uint32_t object, uint64_t bytes);
    Status accept(uint32_t object, const Error& change);
    [[nodiscard]] bool is_mapped(uint32_t object) const;
    [[nodiscard]] bool is_written_at_end(uint32_t object) const;
    void go_on_at_end(uint32_t object, uint64_t bytes);

    SavedJob& job_;
    FileTerms terms_;
    bool has_rebooted_ = job_.machine.boot_id != describe_machine().boot_id;
    std::optional<OutsideHolders> others_;
    std::vector<SavedDataFile> deleted_, grown_, with_last_line_;
    std::vector<std::string> notices_;
};

}  // namespace omx
