// Contents of home's files, as files that can be mapped: from this worker's memo, from the node's cache, or from home.
#pragma once
#include "loader/dump/capture.h"
#include "remote/files/contents/cache_connection.h"
#include "remote/files/contents/memory_file.h"
#include "protocol/transport/link.h"
#include "remote/files/contents/read_from_pieces.h"
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <unordered_map>

namespace omx {

using SharedFd = std::shared_ptr<const UniqueFd>;

class Contents {
public:
    // A whole file is fetched before it is mapped: so there is an end to it (bigger ones: lazy_files.h).
    static constexpr uint64_t kMaxFileBytes = 2ull << 30;
    using Done = std::function<void(Result<SharedFd>)>;
    Contents(Link& link, std::optional<CacheClient> cache, ReadFromPieces read = {})
        : link_(link), cache_(std::move(cache)), read_(std::move(read)) {}
    Contents(const Contents&) = delete;

    // `done` is called when the content is here: before want() returns if it was on this node, else from the event loop.
    void want(const FileKey&, Done done);
    void not_wanted(const FileKey& key) { done_with_.push_back(key.handle); }
    // Home still keeps files open that it needn't: nobody waits for it to hear that.
    bool has_to_tell() const { return !done_with_.empty(); }
    void tell();
    SharedFd known(const FileKey&);                       // if it is on this node, as a whole
    SharedFd use(const FileKey&);                         // the same, for a mapping
    // Keeps a whole content that has come another way, so that known() finds it here and in later jobs.
    void keep(const FileKey&, View content);
    UniqueFd connect_to_pieces() { return cache_ ? cache_->connect_to_pieces() : UniqueFd(); }
    // Which file's content is in this one; nullptr: it came from nowhere here.
    const FileKey* file_of(FileId) const;

private:
    struct Fetch {
        FileKey key;
        MemoryFile file;
        uint64_t received = 0;
        std::vector<Done> waiting;
    };
    void on_part(uint64_t request, const FilePart&);
    void remember(const FileKey&, SharedFd);
    void note_file(const FileKey&, const SharedFd&);
    void finish(Fetch&);
    void fail_all(Fetch&, const Error&);
    Result<SharedFd> sealed(const FileKey&, MemoryFile, bool complete);

    Link& link_;
    std::optional<CacheClient> cache_;
    ReadFromPieces read_;
    std::vector<std::pair<FileKey, SharedFd>> memo_;       // contents used last are at the end
    std::unordered_map<uint64_t, Fetch> fetches_;
    std::map<FileId, FileKey> by_file_;                    // of every content that was given out
    std::vector<uint64_t> done_with_;
    uint64_t next_request_ = 1;
};

// A memfd of `bytes` zeroes that nobody can change.
Result<UniqueFd> sealed_zeroes(uint64_t bytes);

}  // namespace omx
