// Marks a file that this supervisor's node may write without waiting for home. The node would not see those writes in
// cached attributes or contents, and only a lease tells the file cache of a writer otherwise.
#pragma once
#include <sys/stat.h>

#include <set>

namespace omx {

class LateWriter {
public:
    explicit LateWriter(const struct stat& file) : entry_(files_.emplace(file.st_dev, file.st_ino)) {}
    ~LateWriter() { files_.erase(entry_); }
    LateWriter(const LateWriter&) = delete;
    LateWriter& operator=(const LateWriter&) = delete;

    static bool exists_for(const struct stat& file) { return files_.contains({file.st_dev, file.st_ino}); }

private:
    using Files = std::multiset<std::pair<dev_t, ino_t>>;
    static inline Files files_;
    Files::iterator entry_;
};

}  // namespace omx
