// How the file cache names the files of containers (docs/internals/containers.md). Each container's tree hangs below
// home's root, under a name that begins with a NUL, which no program can utter.
#pragma once
#include <cstdint>
#include <string>
#include <string_view>

namespace omx {

inline bool is_container_name(std::string_view name) { return name.starts_with('\0'); }

inline std::string container_root_numbered(uint64_t serial) { return std::string("/\0", 2) + std::to_string(serial); }

// The beginning of an absolute path that is a container's root. It is empty for home's own files.
inline std::string_view container_root_of(std::string_view path) {
    return path.starts_with('/') && is_container_name(path.substr(1)) ? path.substr(0, path.find('/', 1)) : "";
}

// As the processes of its container see it.
inline std::string_view inner_path_of(std::string_view path) {
    auto root = container_root_of(path);
    return !root.empty() && root == path ? "/" : path.substr(root.size());
}

// What home sends as a working directory also tells the root. Without its first slash it tells only the root.
struct ToldLocation {
    std::string root, directory;

    static ToldLocation decode(const std::string& text) {
        return is_container_name(text) ? ToldLocation{"/" + text, ""}
                                       : ToldLocation{std::string(container_root_of(text)), text};
    }
    [[nodiscard]] std::string encode() const { return directory.empty() && !root.empty() ? root.substr(1) : directory; }
};

// The pins of an image's files have this bit. Home keeps only their paths, and its calls on them may wait for a server.
constexpr uint64_t kImagePin = uint64_t{1} << 62;

}  // namespace omx
