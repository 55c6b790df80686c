// Files that the node may open for its guests without asking (remote/fs/known_files.cc). Home's half of such an open comes a moment later:
// by then another file may have the name, but the guest has the one that the node was told of. So these are kept open: the user's own
// for reading, since only then the kernel tells whether they have a writer, and all others without a right to anything (O_PATH).
#pragma once
#include <deque>
#include <optional>
#include <string>
#include <unordered_map>
#include <unordered_set>

#include "protocol/wire/frames.h"
#include "protocol/base/unique_fd.h"

namespace omx {

class PromisedFiles {
public:
    struct File {
        UniqueFd fd;
        std::optional<FileKey> key;              // if it may be mapped
    };
    // Whether it has been opened before in this job: what is opened once isn't worth a promise.
    bool is_opened_again(const std::string& path);
    // `fd` is open on the file that lies there. False: there are enough, or a deputy couldn't open them.
    bool promise(const std::string& path, int fd, const std::optional<FileKey>&, bool is_users);
    bool has_no_writer(const std::string& path) const;
    // nullptr: it was never promised.
    const File* find(const std::string& path) const;

private:
    std::unordered_map<std::string, File> files_;
    std::deque<UniqueFd> former_;                // whose names others have by now: somebody may have opened one, which we have yet to hear
    std::unordered_set<std::string> opened_;
};

}  // namespace omx
