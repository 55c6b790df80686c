// The changes that a guest has made to regular files since its checkpoint, and that can be taken back: moved offsets,
// appended bytes, and whatever it does to a file that it has created or emptied. Each is counted from the results of
// the guest's own calls, so any difference from what the kernel shows is another process's doing. That forbids the
// rollback, unless the change may be repeated instead.
#pragma once
#include "loader/procfs/maps.h"
#include "protocol/base/result.h"
#include "protocol/wire/codec.h"
#include "supervisor/checkpoints/effects/repeats.h"
#include "supervisor/checkpoints/undo/file_sharers.h"
#include "supervisor/checkpoints/undo/private_files.h"

namespace omx {

// While a snapshot's pages arrive, a record serves that checkpoint and the previous one.
struct BeforeCut {
    std::optional<int64_t> original;
    bool is_used_since = true;
};

// Of a local file. It never waits for a process that waits for a file server of the job.
int64_t offset_in(int file);

struct TrackedOffset {
    enum class Restore : uint8_t { must, if_undisturbed };

    UniqueFd file;
    int64_t original = 0, expected = 0;
    // For a served file, `file` has O_PATH, and this descriptor of the guest stands in. It stays open in the epoch.
    std::optional<FileHolder> served;
    FileId id{};
    bool can_only_write = false;
    Restore restore = Restore::must;
    BeforeCut before_cut;

    [[nodiscard]] int64_t actual() const;
    [[nodiscard]] int64_t seek(int64_t offset, int whence) const;
    OMX_FIELDS(file, original, expected, served, id, can_only_write, restore)
};

struct WrittenFile {
    // Of an emptied or created file, all content is the guest's own.
    enum class Content : uint8_t { appended, emptied, created };

    UniqueFd path;  // O_PATH, so that the guest's close is the last one.
    std::unique_ptr<PrivateFiles::Watch> watch;
    Content content = Content::appended;
    int number = -1;  // The descriptor through which the guest has written last.
    int64_t original = 0, expected = 0;
    // The time to go back to. There is none if earlier content is gone, because `make` would then trust the file.
    std::optional<timespec> modified, modified_before_cut;
    bool may_repeat = false;  // Every change so far may be made twice.
    bool is_locked = false;   // The guest has taken a lock on it, and has not closed it since.
    bool is_kept = false;     // A rollback leaves the file alone.
    BeforeCut before_cut;

    // Whether the guest may do anything with the content.
    [[nodiscard]] bool is_own() const { return content != Content::appended && !before_cut.original && !is_kept; }
    [[nodiscard]] bool is_changed() const;
    [[nodiscard]] bool may_stay() const { return may_repeat && !is_locked; }
    // These mean nothing while a call of the guest on the file is under way.
    [[nodiscard]] bool is_opened_by_others() const;
    [[nodiscard]] bool is_written_by_others() const;
    // After a call of the guest whose result does not tell the size.
    bool follow_change();
};

class FileChanges {
public:
    static constexpr size_t kMostFiles = 64, kMostWrittenFiles = 256;
    using Borrow = std::function<UniqueFd(int number, FileId)>;
    struct Intrusion {
        std::string what;
        int shared_number = -1;  // The guest's descriptor of a file that has another writer.
    };

    // Each returns null if the change could not be taken back. The records live as long as this object.
    TrackedOffset* track_offset(UniqueFd file, std::optional<FileHolder> served = std::nullopt);
    WrittenFile* track_content(int file, const struct stat&, PrivateFiles&, PrivateFiles::Origin);
    WrittenFile* find(FileId);
    void forget(FileId id) { written_.erase(id); }
    // Gives up our copy of this open file. Returns the offset that it had at the checkpoint.
    int64_t release_offset(int file, TrackedOffset*);
    [[nodiscard]] bool has_room() const { return written_.size() < kMostWrittenFiles; }
    // They share the open file, so a change to it can be taken back only until one of them runs. If it is open only
    // for writing, events and offsets show what they do, except during one of the guest's own writes.
    void rely_on(const std::vector<Sleeper>&, int file);
    Status check_sharers();
    // What the guest has written to this file stays at a rollback. False if some of that must not be repeated.
    bool keep(FileId);
    // The same for every file that it has created or emptied.
    bool keep_own_files();
    [[nodiscard]] std::vector<FileId> kept_own_files() const;
    Repeats& repeats() { return repeats_; }

    // As in UndoLog.
    void cut();
    void forget_before_cut();
    void remove_cut();

    // What another process has done with a changed file. Writes and offsets count only while the guest is at rest.
    std::optional<Intrusion> find_intrusion(bool is_at_rest);
    [[nodiscard]] Status check_created_files() const;
    // Changes nothing unless everything can be taken back. Created files are left to OwnNames.
    Status roll_back(const Borrow&);

    [[nodiscard]] bool is_empty() const { return offsets_.empty() && written_.empty(); }
    [[nodiscard]] bool has_written() const { return !written_.empty(); }
    [[nodiscard]] const auto& offsets() const { return offsets_; }
    // Written files cannot pass to another supervisor, because their watches are this one's.
    OMX_FIELDS(sharers_, offsets_, repeats_)

private:
    struct Sharer {
        Sleeper process;
        std::string path;
        FileId id{};
        bool can_only_write = false, is_before_cut = false;

        [[nodiscard]] std::string complaint() const;
        OMX_FIELDS(process, path, id, can_only_write)
    };

    bool try_to_keep(FileId);
    static std::optional<Intrusion> intrusion_on(WrittenFile&, bool is_at_rest);

    Repeats repeats_, repeats_before_cut_;
    std::vector<Sharer> sharers_;
    std::vector<std::unique_ptr<TrackedOffset>> offsets_;
    std::map<FileId, WrittenFile> written_;
};

}  // namespace omx
