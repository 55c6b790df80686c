// The regular files whose attributes or contents the node has cached. Each has an inotify watch of its own, which
// covers its other hard links. A store through a mapping raises no event, so a file must be known to have no writer.
#pragma once
#include <limits>
#include <map>

#include "loader/procfs/maps.h"
#include "supervisor/base/os/inotify.h"
#include "supervisor/files/cache/mount_table.h"
#include "supervisor/files/cache/pinned_files.h"

namespace omx {

class WatchedFiles {
public:
    struct Wish {
        bool pins = false, permissions = false;
        bool allows_users_files = true;
    };

    WatchedFiles(PinnedFiles& pins, Inotify& inotify) : pins_(pins), inotify_(inotify) {}

    // What the node may know of the file from now on, or null. Its directory must be watched already.
    const ToldName* watch(const std::string& path, const MountTraits&, const Wish&);
    [[nodiscard]] bool satisfies(const std::string& path, const Wish&) const;
    [[nodiscard]] bool has(const std::string& path) const { return files_.contains(path); }
    // The paths of which the node must hear after this event.
    std::vector<std::string> outdated_by(int watch, uint32_t mask);
    // That file, or all below that directory.
    void drop(const std::string& path);
    [[nodiscard]] size_t size() const { return files_.size(); }
    // Whether the next read may change the access time of this file or directory. A no holds until is_outdated().
    bool is_stamped_by_reads(const MountTraits&, const struct stat&);
    [[nodiscard]] bool is_outdated() const { return time(nullptr) >= holds_until_; }
    // Empty if there is none.
    [[nodiscard]] std::string oldest(bool pinned) const;

private:
    struct File {
        int watch = -1;
        uint64_t age = 0;
        bool is_readable = false;  // Its pin is, so that a lease can show whether it has a writer.
        bool passes_autofs = false;
        ToldName told;
    };
    std::optional<File> inspect(const std::string& path, const MountTraits&, const Wish&);
    static bool serves(const File& file, const Wish& wish) { return !wish.pins || file.told.pin; }
    bool is_unchanged(const std::string& path, const File&) const;
    bool survives(const std::string& path, const File&, uint32_t mask) const;
    void unwatch(int watch, const std::string& path);

    PinnedFiles& pins_;
    Inotify& inotify_;
    std::map<std::string, File> files_;
    std::unordered_map<int, std::vector<std::string>> paths_;  // By watch.
    std::array<std::map<uint64_t, std::string>, 2> by_age_;    // Without and with a pin.
    uint64_t last_age_ = 0;
    time_t holds_until_ = std::numeric_limits<time_t>::max();
};

// Which of R_OK, W_OK and X_OK this process is granted for the file.
uint8_t permissions_for(const std::string& path);

}  // namespace omx
