// The directories and links that the node knows in directories that inotify cannot watch. Each is looked up again
// before every frame, which also proves the right to search its directory
// (docs/internals/file-cache.md#unwatched-ancestors).
#pragma once
#include <sys/stat.h>

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "loader/os/automounts.h"

namespace omx {

class PolledNames {
public:
    // The name holds while it leads to the file with these attributes. False if there are too many names.
    bool add(const std::string& path, const struct statx&, bool passes_autofs);
    // Likewise, but the file's ctime must stay too. False also while a change could leave that as it is.
    bool add_with_ctime(const std::string& path, const struct statx&, bool passes_autofs);
    [[nodiscard]] bool has(const std::string& path) const { return names_.contains(path); }
    // The names that no longer hold, without those below them.
    [[nodiscard]] std::vector<std::string> outdated() const;
    // That name, and all below it.
    void drop(const std::string& path);

private:
    struct Identity {
        uint64_t mount = 0, device = 0, inode = 0;
        mode_t type = 0;
        bool operator==(const Identity&) const = default;
    };
    struct Name {
        Identity identity;
        bool passes_autofs = false;
        std::optional<int64_t> ctime_ns;
    };
    static Identity identity_of(const struct statx&);

    std::map<std::string, Name> names_;
};

// The attributes of a name itself. It may be the root of a served mount, whose server is not asked.
bool facts_of_name(const MountedPath&, struct statx&);
int64_t ctime_ns_of(const struct statx&);

}  // namespace omx
