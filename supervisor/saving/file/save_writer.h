// Writes a save file. Each distinct page is stored once. Until `commit` has succeeded an earlier file stays whole,
// because the new one has no name yet, or because an update uses only slots that the earlier save does not.
#pragma once
#include <memory>
#include <unordered_map>

#include "supervisor/saving/file/save_reader.h"

namespace omx {

// Fails if the path cannot be written, or has a file that is no save. Errors do not name the file.
Status check_save_target(const std::string& path);

class SaveWriter {
public:
    // If the file has a save of the job `updated_job`, only what has changed is written.
    static Result<std::unique_ptr<SaveWriter>> open(const std::string& path, const std::string& updated_job);
    explicit SaveWriter(std::string path) : path_(std::move(path)) {}
    ~SaveWriter();
    SaveWriter(const SaveWriter&) = delete;
    SaveWriter& operator=(const SaveWriter&) = delete;

    enum class Zeroes : uint8_t { skipped, kept };
    // Whole pages, above all that the runs have.
    Status add(PageRuns&, uint64_t at, View pages, Zeroes);
    // Fills in the job's digests. The file is on the disk afterwards.
    Status commit(SavedJob&, JobFate = JobFate::ran_on);

    // Null unless this is an update.
    [[nodiscard]] const SavedJob* earlier() const { return earlier_ ? &earlier_->job() : nullptr; }
    [[nodiscard]] uint64_t written_bytes() const { return written_bytes_; }

private:
    struct FirstWord {
        size_t operator()(const PageDigest& digest) const { return digest[0]; }
    };
    Status create();
    Status begin_update(SaveReader);
    Status write(View, uint64_t offset);
    Status put_header(const SaveHeader&);
    Status put_in_place();
    uint64_t take_slots(uint64_t count);
    [[nodiscard]] std::unexpected<Error> failure(std::string_view reason) const;

    std::string path_, temporary_path_;
    UniqueFd file_;
    std::optional<SaveReader> earlier_;
    std::unordered_map<PageDigest, uint32_t, FirstWord> slots_;
    std::vector<PageDigest> digests_;
    std::vector<bool> is_taken_{true};
    uint64_t first_free_ = 1, written_bytes_ = 0, unflushed_bytes_ = 0;
    bool is_committed_ = false;
};

}  // namespace omx
