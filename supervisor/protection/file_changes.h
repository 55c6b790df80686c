// The changes that a guest has made to regular files since its checkpoint, and that can be taken back: moved offsets
// and appended bytes. Each is counted from the results of the guest's own calls, so any difference from what the kernel
// shows is another process's doing, and forbids the rollback.
#pragma once
#include "loader/procfs/maps.h"
#include "protocol/base/result.h"
#include "supervisor/protection/private_files.h"

namespace omx {

struct TrackedOffset {
    UniqueFd file;
    int64_t original = 0, expected = 0;
    [[nodiscard]] int64_t actual() const { return lseek(file.get(), 0, SEEK_CUR); }
};

struct AppendedFile {
    UniqueFd path;  // O_PATH, so that the guest's close is the last one.
    std::unique_ptr<PrivateFiles::Watch> watch;
    int number = -1;  // The descriptor through which the guest has written last.
    int64_t original = 0, expected = 0;
    bool is_reopened = false;  // The guest itself opens or closes it for writing.
};

class FileChanges {
public:
    static constexpr size_t kMostFiles = 64;
    using Borrow = std::function<UniqueFd(int number)>;
    struct Intrusion {
        FileId file;
        std::string what;
    };

    // Each returns null if the change could not be taken back. The records live as long as this object.
    TrackedOffset* track_offset(UniqueFd file);
    AppendedFile* track_size(int file, FileId, int64_t size, PrivateFiles&);
    AppendedFile* find(FileId);

    // What another process has done with an appended file. Sizes count only if no write of the guest is under way.
    std::optional<Intrusion> find_intrusion(bool compares_sizes);
    // Changes nothing unless everything can be taken back.
    Status roll_back(const Borrow&);

    [[nodiscard]] bool is_empty() const { return offsets_.empty() && appended_.empty(); }
    [[nodiscard]] bool has_appended() const { return !appended_.empty(); }
    [[nodiscard]] std::vector<int> descriptors() const;

private:
    std::vector<std::unique_ptr<TrackedOffset>> offsets_;
    std::map<FileId, AppendedFile> appended_;
};

}  // namespace omx
