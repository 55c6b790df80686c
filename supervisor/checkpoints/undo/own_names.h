// The names that a guest has made since its checkpoint, for files, directories and links of its own. A rollback
// removes them, unless another process has changed one or has put something into such a directory.
#pragma once
#include <sys/stat.h>

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "loader/os/mount_kinds.h"
#include "loader/procfs/maps.h"
#include "protocol/base/result.h"
#include "protocol/base/unique_fd.h"

namespace omx {

// A name in a local directory, which need not exist.
struct NamePlace {
    std::shared_ptr<UniqueFd> directory;  // It has O_PATH.
    FileId directory_id{};
    std::string name;

    // Nothing, with errno, if there is no such directory. A path that ends with dots has no place.
    static std::optional<NamePlace> of(std::string path, MountView&);
    // It does not follow a link. Nothing, with errno, if the name is missing.
    [[nodiscard]] std::optional<struct stat> look() const;
    [[nodiscard]] bool is_free() const { return !look() && errno == ENOENT; }
    [[nodiscard]] std::string path() const;
};

class OwnNames {
public:
    static constexpr size_t kMostNames = 256;

    // Whether one more name at this place could be recorded, and removed again.
    [[nodiscard]] bool has_room_at(const NamePlace&) const;
    // False unless the name leads to this file. Whoever adds a regular file must keep its inode number in use.
    bool add(NamePlace, FileId);
    void forget(const NamePlace&);
    // Returns the paths of the names that the file had.
    std::vector<std::string> forget_file(FileId);
    // The file at this place, if the guest has made the name since its newest checkpoint and nobody has changed it.
    [[nodiscard]] std::optional<FileId> find(const NamePlace&) const;
    // The same for a file, wherever its names are.
    [[nodiscard]] bool has(FileId) const;
    // After the guest has changed the file's mode or owner. False if a rollback could no longer remove it.
    bool note_attributes(FileId);

    // As in UndoLog.
    void cut();
    void forget_before_cut();
    void remove_cut();

    [[nodiscard]] bool is_empty() const { return names_.empty(); }
    [[nodiscard]] std::vector<FileId> files() const;
    [[nodiscard]] Status check() const;
    // Searches /proc for a process that is in one of the directories, or has it open.
    [[nodiscard]] Status check_visitors(HomePid owner) const;
    // For a rollback, after these checks.
    Status remove_all();

private:
    using Key = std::pair<FileId, std::string>;
    struct Entry {
        NamePlace place;
        struct stat facts{};
        UniqueFd path;  // Of a directory or link. It keeps a new one from getting the same inode number.
        bool is_before_cut = false;

        [[nodiscard]] FileId id() const { return {facts.st_dev, facts.st_ino}; }
    };

    [[nodiscard]] bool is_unchanged(const Entry&) const;
    [[nodiscard]] bool has_only_own_names(const Entry& directory) const;
    Status remove(const Entry&);

    std::map<Key, Entry> names_;
};

}  // namespace omx
