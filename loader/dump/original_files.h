// The open file through which a process has mapped a file. A copy of it can be read and mapped without any inotify
// event, whereas opening the file again raises IN_OPEN and IN_CLOSE.
//
// A mapping keeps its open file alive, with its flock and its right to write. So another open file of the same inode
// must never stand in for the original, and the kernel does not tell which one a mapping has. There are two ways to
// know: it is the only open file of its inode, or it was marked when the process mapped it.
#pragma once
#include <map>
#include <optional>
#include <string>

#include "loader/dump/capture.h"

namespace omx {

// Whether it is worth the slower, silent way. Programs, libraries and installed files are not.
bool is_data_file(int fd);

// Takes a lease of this kind and gives it back at once. Returns 0 or an errno.
int try_lease(int fd, int kind);

// The mark is part of the open file, so it lasts exactly as long, across dup and fork.
void mark_as_mapped(int fd);

class OriginalFiles {
public:
    // `through` is any living thread of the process.
    OriginalFiles(HomePid pid, HomeTid through) : pid_(pid), through_(through) {}

    // The open file behind a mapping at home. Invalid if the process has closed it, or if it cannot be told from
    // others. With `access` (O_RDONLY or O_RDWR) it must have that mode; without, it must be readable and a data file.
    UniqueFd behind(const MapsEntry&, std::optional<int> access = std::nullopt);

    // For a process that is away: a readable descriptor for the file that the O_PATH descriptor `path` names. It is the
    // original if possible, else the file is opened again.
    UniqueFd readable(int path);

    // If nobody may open it any more, a copy of one of the descriptors in `spares`, a map of values with a member `fd`.
    // Without that, all of a big file would have to travel as memory.
    UniqueFd readable(int path, const auto& spares) {
        auto file = readable(path);
        for (auto& [key, spare] : spares)
            if (!file) file = copy_if_same_file(path, spare.fd.get());
        return file;
    }

private:
    static UniqueFd copy_if_same_file(int path, int fd);
    template <class Accepts>
    UniqueFd find(const std::string& name, Accepts accepts);

    HomePid pid_;
    HomeTid through_;
    UniqueFd pidfd_;
    std::optional<std::multimap<std::string, int>> descriptors_;  // listed at the first question
};

// Such a descriptor keeps its file alive without having it open.
bool is_path_only(int fd);

}  // namespace omx
