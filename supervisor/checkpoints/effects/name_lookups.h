// The paths that a guest has looked up since its checkpoint, and the directories that it has listed. After a rollback
// it must find the same there (docs/internals/checkpoints.md#names). It keeps no file open.
#pragma once
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "loader/os/local_files.h"
#include "loader/procfs/maps.h"
#include "protocol/base/result.h"
#include "protocol/wire/codec.h"

namespace omx {

class NameLookups {
public:
    struct Name {
        std::string path;  // It is absolute, and leads there from our own root.
        LastLink last = LastLink::follow;

        auto operator<=>(const Name&) const = default;
    };
    struct Lookup {
        Name name;
        // These are what the result of the call tells.
        std::optional<bool> exists;
        std::optional<struct stat> facts;
        std::optional<std::string> link_target;
        bool is_for_a_change = false;  // The call was to create, empty, rename or remove the name.
    };

    void add(HomePid reader, const Lookup&);
    // The same, but only for a name that it has a record of.
    void update(HomePid reader, const Lookup&);
    // `link` is the entry in /proc of a descriptor, and `path` leads to the same directory.
    void add_listing(const std::string& link, std::string path);
    // Before the guest changes the names in this directory itself.
    void before_change_in(int directory);
    // A rollback removes such a file, so its names count as missing.
    void note_created(FileId id) { created_.insert(id); }
    void forget_created(FileId);
    void forget_name(const std::string& path);
    // The guest removes a link of its own. What it has found through that must stay at the link's target.
    void bypass_link(const std::string& link, const std::string& target);
    // The undo log answers for the size and time of such a file.
    void note_written(FileId id) { written_.insert(id); }
    // Adds the records of a later epoch that has been called off.
    void append(NameLookups later);

    [[nodiscard]] size_t size() const { return names_.size() + listings_.size(); }
    [[nodiscard]] bool has_found(FileId) const;
    // False if the guest has seen this file with another size or time.
    [[nodiscard]] bool is_as_found(const struct stat&) const;

    // Looks at up to `most` local names, and goes on from there at the next call.
    Status check_some(HomePid reader, size_t most);
    // A name that has appeared or vanished forbids a rollback, unless the guest has waited for that and has seen it.
    [[nodiscard]] Status check_unseen_changes() const;
    // The check of the names on file servers, for a thread that may wait. It is empty if there are none.
    std::function<Status()> plan_served_check(HomePid reader);

    OMX_FIELDS(names_, listings_, created_, written_, awaited_)

private:
    struct Found {
        bool exists = false;
        FileId id{};  // It is zero if it is not known.
        mode_t mode = 0;
        int64_t bytes = 0, mtime_ns = 0;         // Only of a regular file or a link.
        std::optional<std::string> link_target;  // Of a served link, only if a call has told it.

        bool operator==(const Found&) const = default;
    };
    struct Record {
        Found found;
        bool is_served = false, is_for_a_change = false;
        bool is_outdated = false;  // The guest has acted on this, and has then found something else.
    };
    struct Listing {
        std::string path;
        int64_t ctime_ns = 0;
        bool is_served = false;
        bool is_fresh = false;           // A further change could have got the same ctime.
        std::optional<uint64_t> digest;  // Of the names, if the ctime does not tell.
    };

    [[nodiscard]] Found found_in(const struct stat&) const;
    // Nothing if the name is served.
    [[nodiscard]] std::optional<Found> look(const Name&, MountView&) const;
    [[nodiscard]] bool is_own_link(HomePid reader, const Name&) const;
    [[nodiscard]] bool is_same(const Found& then, const Found& now) const;
    [[nodiscard]] std::optional<uint64_t> digest_of(int directory) const;
    [[nodiscard]] bool is_unchanged(FileId, Listing&, MountView&) const;
    [[nodiscard]] Status check_served() const;

    std::map<Name, Record> names_;
    std::map<FileId, Listing> listings_;
    std::set<FileId> created_, written_;
    std::set<Name> unseen_changes_;
    Name awaited_;  // The guest has looked up no other new name since this one.
    Name checked_to_;
    FileId listing_checked_to_{};
};

}  // namespace omx
