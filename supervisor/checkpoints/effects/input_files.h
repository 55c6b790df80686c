// The files that a guest has read since its checkpoint, and the names that it has looked up. After a rollback it reads
// them again, and must find the same (docs/internals/checkpoints.md#inputs). It keeps no file open.
#pragma once
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>

#include "loader/os/mount_kinds.h"
#include "loader/pages/page_digests.h"
#include "loader/procfs/maps.h"
#include "protocol/base/result.h"
#include "protocol/base/unique_fd.h"
#include "protocol/wire/codec.h"
#include "supervisor/checkpoints/effects/name_lookups.h"

namespace omx {

class InputFiles {
public:
    static constexpr size_t kMostFiles = 1 << 16;

    // `link` is a descriptor's entry in /proc, and `copy` gives that descriptor. False if there are too many files.
    bool add(HomePid reader, const std::string& link, const std::function<UniqueFd()>& copy);
    // The paths are as the reader sees them, below its own root if it has one. False if there are too many.
    bool add_lookup(HomePid reader, bool has_own_root, NameLookups::Lookup);
    bool add_listing(HomePid reader, const std::string& link);
    void before_change_in(int directory);
    // The guest changes this file itself, and the undo log answers for that.
    void ignore(FileId);
    // The same for a file that it has created, until its inode number is free again.
    // False if an input has had that number, and so is gone.
    bool note_created(FileId);
    void forget_created(FileId);
    // The guest replaces or removes what is there, and that stays at a rollback.
    void forget_name(HomePid reader, bool has_own_root, const std::string& path);
    // As in NameLookups.
    void bypass_link(HomePid reader, bool has_own_root, const std::string& link, const std::string& target);
    // For a use that has no record to compare, such as a mapping in the checkpoint.
    void note_needed(FileId id) { needed_.insert(id); }
    // Whether a second run may depend on the file's content, size or time.
    [[nodiscard]] bool is_needed(FileId) const;
    // False if another process has changed the file since the guest has seen it.
    [[nodiscard]] bool is_as_found(const struct stat&) const;

    // As in UndoLog.
    void cut();
    void forget_before_cut();
    void remove_cut();

    // Looks at up to `most` files, and goes on from there at the next call. It asks no file server.
    Status check_some(HomePid reader, size_t most);
    [[nodiscard]] Status check_unseen_changes() const;
    // Looks at all files, and so at served ones on a file thread. Nothing while that is under way. The loop wakes
    // afterwards.
    std::optional<Status> check_for_rollback(HomePid reader);

    OMX_FIELDS(inputs_, ignored_, needed_, lookups_)

private:
    struct State {
        FileId id{};
        int64_t bytes = 0, mtime_ns = 0, ctime_ns = 0;

        static State of(const struct stat&);
        bool operator==(const State&) const = default;
    };
    struct Input {
        std::string path;
        State state;
        bool is_served = false;
        bool is_below_own_root = false;  // The path is one of the reader's mount namespace.
        bool is_read_since_cut = true;
        // A further change could have got the same ctime, so only the content shows it.
        bool is_fresh = false;
        std::optional<PageDigest> content = std::nullopt;

        [[nodiscard]] std::string path_from_here(HomePid reader) const;
        // For the outcome of a stat, with its errno. After an error other than a missing file, nothing is known.
        [[nodiscard]] bool differs_from(bool is_found, const struct stat&) const;
        [[nodiscard]] bool has_changed(HomePid reader, MountView&) const;
        [[nodiscard]] bool has_other_content(HomePid reader, MountView&) const;
        [[nodiscard]] std::unexpected<Error> complaint() const;
        OMX_FIELDS(path, state, is_served, is_below_own_root, is_fresh, content)
    };
    struct ServedCheck {
        size_t awaited = 0;
        Status outcome;
    };
    void ask_server(uint64_t server, std::function<Status()> check);
    void ask_servers(HomePid reader);

    std::map<FileId, Input> inputs_;
    std::set<FileId> ignored_, needed_;
    NameLookups lookups_, lookups_before_cut_;
    FileId checked_to_{};
    std::shared_ptr<ServedCheck> served_check_;
};

}  // namespace omx
