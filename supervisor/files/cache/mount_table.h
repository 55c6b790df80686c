// What home's mounts allow a node to cache (docs/internals/file-cache.md).
#pragma once
#include <sys/stat.h>

#include <chrono>
#include <optional>
#include <set>
#include <string>
#include <unordered_map>
#include <vector>

#include "protocol/base/file_systems.h"

namespace omx {

class ContainerView;

struct MountTraits {
    enum class AccessTimes : uint8_t { never, relative, always };
    // Which of its names a node may know.
    enum class Names : uint8_t {
        all,
        automounts,      // It is autofs: the directories in which something is mounted now.
        ways_to_mounts,  // It cannot be watched: the directories that lead to a mount that can.
    };

    uint64_t id = 0;
    FileSystem system;
    AccessTimes access_times = AccessTimes::relative;
    Names names = Names::all;
    bool passes_autofs = false;  // The paths of its files do.
    bool may_poll = true;        // A lookup does not keep an automount from expiring that nobody else uses.
    bool may_execute = true;
    bool may_pin = true;  // Nobody is likely to unmount it while the job runs.
    // Of an overlay: when its upper directory was made. Zero if that is not known.
    std::chrono::nanoseconds upper_layer_born{0};

    // Whether the file lies in an overlay's lower layer. Any open for writing would have copied it up.
    [[nodiscard]] bool is_in_lower_layer(const struct stat&) const;
    // Until when reading the file leaves its access time as it is. Zero if a read may change it within a minute.
    [[nodiscard]] time_t keeps_access_time_until(const struct stat&) const;
};

class MountTable {
public:
    // `lines` are those of /proc/PID/mountinfo. If `kept_paths` has any, only the mounts that hold these get pins.
    // Of the automounts, only those that hold `start_directory` do.
    MountTable(const std::string& lines, const std::vector<std::string>& kept_paths,
               std::string_view start_directory = "/") {
        read(lines, kept_paths, start_directory, nullptr);
    }
    static MountTable of_this_process();
    // Adds its local mounts. Their ids are unique among all namespaces.
    void add(const ContainerView&);

    // Nothing if none of its names can be cached.
    [[nodiscard]] std::optional<MountTraits> find(uint64_t id) const;
    // Whether a mount whose names can all be cached lies at or below the path.
    [[nodiscard]] bool leads_to_cached_mount(const std::string& path) const;

private:
    void read(const std::string& lines, const std::vector<std::string>& kept_paths, std::string_view start_directory,
              const ContainerView*);

    std::unordered_map<uint64_t, MountTraits> mounts_;
    std::set<std::string> cached_places_;
};

inline bool is_below(std::string_view path, std::string_view directory) {
    return path.starts_with(directory) &&
           (directory == "/" || path.size() == directory.size() || path[directory.size()] == '/');
}

inline std::string join_path(const std::string& directory, std::string_view name) {
    return (directory == "/" ? std::string() : directory) + "/" + std::string(name);
}

// The directory and the name of an absolute path.
inline std::pair<std::string, std::string> split_path(const std::string& path) {
    auto at = path.rfind('/');
    return {at == 0 ? "/" : path.substr(0, at), path.substr(at + 1)};
}

}  // namespace omx
