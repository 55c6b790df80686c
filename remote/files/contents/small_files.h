// The daemon's cache of small files. Workers ask for and hand over many at once, as a batch in a memfd.
#pragma once
#include <functional>
#include <list>
#include <map>

#include "protocol/base/unique_fd.h"
#include "protocol/wire/frames.h"

namespace omx {

// Files with their keys. In a request for them the contents are empty.
class FileBatch {
public:
    static constexpr size_t kMaxBytes = 8 << 20;

    void add(const FileKey&, View content);
    [[nodiscard]] size_t bytes() const { return body_.size(); }
    // False if the batch is malformed.
    bool for_each(const std::function<void(const FileKey&, View content)>& take) const;

    // It is invalid after an error.
    [[nodiscard]] UniqueFd to_file() const;
    // Empty unless `fd` is a file in memory of a permitted size, so that reading it cannot block.
    static FileBatch from_file(int fd);

private:
    Bytes body_;
};

class SmallFiles {
public:
    explicit SmallFiles(uint64_t limit_bytes) : limit_bytes_(limit_bytes) {}

    // `owner` names a user and a home, as "user@home". Nobody else finds its files.
    void store(const std::string& owner, const FileBatch&);
    FileBatch find(const std::string& owner, const FileBatch& wanted);
    [[nodiscard]] uint64_t bytes_held() const { return held_bytes_; }

private:
    using Key = std::tuple<std::string, uint64_t, uint64_t, uint64_t, int64_t, int64_t>;
    struct File {
        Key key;
        Bytes content;
    };
    struct Share {
        std::list<File> files;  // The most recently used one is the first.
        uint64_t bytes = 0;
    };
    static Key key_of(const std::string& owner, const FileKey&);
    Share& share_of(const std::string& owner) { return shares_[owner.substr(0, owner.find('@'))]; }
    void evict_one();

    uint64_t limit_bytes_, held_bytes_ = 0;
    std::map<std::string, Share> shares_;  // By user.
    std::map<Key, std::list<File>::iterator> index_;
};

}  // namespace omx
