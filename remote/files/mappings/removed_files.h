// The removed files that home keeps open only because a guest may map them. The worker does not see munmap, so it looks
// for such a file's mappings before each call that could need the file's room.
#pragma once
#include <functional>
#include <map>

#include "remote/process/records/guest.h"

namespace omx {

class RemovedFiles {
public:
    // All of these ids are home's.
    struct Questions {
        std::function<const FileKey*(FileId on_node)> file_of;
        std::function<bool(FileId)> may_be_mapped_soon;
    };

    void add(FileId file) { files_.try_emplace(file); }
    [[nodiscard]] bool empty() const { return files_.empty(); }
    // Forgets and returns those that no guest maps. Of the mappings that it has found before, it checks only those of
    // `caller`, which may be null, and those whose process has gone.
    std::vector<FileId> take_unmapped(Guests&, GuestProcess* caller, const Questions&);

private:
    struct Mapping {
        HomePid pid;
        uint64_t address = 0;
        FileId on_node{};
    };
    std::map<FileId, Mapping> files_;  // One mapping of each, if any has been found.
};

}  // namespace omx
