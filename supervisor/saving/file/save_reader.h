// Reads a save file, and checks all that it gives out.
#pragma once
#include <functional>

#include "supervisor/saving/file/save_header.h"
#include "supervisor/saving/file/saved_job.h"
#include "supervisor/saving/file/transfer_meter.h"

namespace omx {

class SaveReader {
public:
    using Sink = std::function<Status(uint64_t at, View pages)>;

    // Its content runs with the caller's rights, so it must be the caller's own. Errors do not name the file.
    static Result<SaveReader> open(const std::string& path);
    static Result<SaveReader> read(UniqueFd);

    [[nodiscard]] const SavedJob& job() const { return job_; }
    SavedJob& job() { return job_; }
    [[nodiscard]] const SaveHeader& header() const { return header_; }
    [[nodiscard]] int fd() const { return file_.get(); }
    [[nodiscard]] uint64_t page_bytes() const;

    Status read_pages(const PageRuns&, TransferMeter&, const Sink&);
    // Gives an empty file these pages and this size.
    Status fill_file(int file, uint64_t bytes, const PageRuns&, TransferMeter&);
    // Checks the pages that have not been read.
    Status check_rest(TransferMeter&);
    // Writes it to the file, unless that is read-only or of version 1.
    void mark(JobFate) const;

private:
    SaveReader(UniqueFd file, const SaveHeader& header, SavedJob job)
        : file_(std::move(file)), header_(header), job_(std::move(job)), is_checked_(job_.digests.size()) {}

    UniqueFd file_;
    SaveHeader header_;
    SavedJob job_;
    std::vector<bool> is_checked_;
};

// Opens without waiting for a FIFO, and takes an flock of that kind. It fails if another command has the file.
Result<UniqueFd> open_save_file(const std::string& path, int access);
// By its first bytes.
bool is_save_file(const std::string& path);
// Does nothing unless the file has a save of that job.
void mark_save(const std::string& path, const std::string& job_id, JobFate);
// Adds a page to the runs, behind all others.
void append_page(PageRuns&, uint64_t at, uint32_t slot);

}  // namespace omx
