// The daemon's cache of whole files, which workers map or read (docs/internals/file-cache.md#contents). It owns one
// descriptor for each owner and file key.
#pragma once
#include <functional>
#include <list>
#include <map>

#include "protocol/base/unique_fd.h"
#include "protocol/pieces/piece.h"

namespace omx {

class ContentCache {
public:
    explicit ContentCache(uint64_t limit_bytes);

    // Serves a request of a worker's CacheClient, and never waits. `owner` names the user and the home as "user@home",
    // and nobody else finds its files. False if the worker has gone, sends nonsense or does not take its answers.
    bool serve(int socket, const std::string& owner, const std::function<void(UniqueFd)>& to_pieces);
    // In whole pages, and at least one for each file.
    [[nodiscard]] uint64_t bytes_held() const { return held_bytes_; }

private:
    using Key = std::pair<std::string, pieces::ContentId>;
    struct Entry {
        Key key;
        UniqueFd file;
    };
    using Entries = std::list<Entry>;  // The least recently used one is the first.

    UniqueFd find(const Key&);
    void store(const Key&, UniqueFd file);
    Entries::iterator next_to_drop();
    void drop(Entries::iterator);

    uint64_t limit_bytes_, held_bytes_ = 0;
    size_t max_entries_;
    Entries entries_;
    std::map<Key, Entries::iterator> index_;
};

}  // namespace omx
