// The private temporary files that guests have made last, as by mkstemp. Only their creator knows their names.
#pragma once
#include <sys/stat.h>

#include <algorithm>
#include <deque>

#include "loader/procfs/maps.h"

namespace omx {

class TemporaryFiles {
public:
    // For a file that an open with O_EXCL has just made.
    void add(HomePid creator, const struct stat& facts) {
        if (!S_ISREG(facts.st_mode) || (facts.st_mode & (S_IRWXG | S_IRWXO))) return;
        if (files_.size() == kMostFiles) files_.pop_front();
        files_.push_back(File::of(creator, HomePid(), facts));
    }
    // The process has begun to wait until that child ends. With no child, it has done anything else.
    void note_wait(HomePid creator, HomePid child) {
        for (auto& file : files_)
            if (file.creator == creator) file.awaited = child;
    }
    // Whether the parent has made the file and waits for that child, and nobody has changed, linked or renamed it.
    [[nodiscard]] bool is_left_to(HomePid parent, HomePid child, const struct stat& facts) const {
        return std::ranges::find(files_, File::of(parent, child, facts)) != files_.end();
    }

private:
    static constexpr size_t kMostFiles = 256;
    struct File {
        HomePid creator, awaited;
        FileId id;
        int64_t changed_s, changed_ns;
        bool operator==(const File&) const = default;

        static File of(HomePid creator, HomePid awaited, const struct stat& facts) {
            return {creator, awaited, {facts.st_dev, facts.st_ino}, facts.st_ctim.tv_sec, facts.st_ctim.tv_nsec};
        }
    };
    std::deque<File> files_;
};

}  // namespace omx
