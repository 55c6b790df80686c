// Owns the files that home has pinned for this node, and the contents of those and of snapshots. It takes a missing
// content from the daemon or from home.
#pragma once
#include <deque>
#include <functional>
#include <map>

#include "protocol/metadata/messages.h"
#include "remote/files/contents/contents.h"
#include "remote/process/state/snapshot.h"

namespace omx {

struct CachedFile {
    enum class State : uint8_t { idle, fetching, unavailable };

    PinId pin = 0;
    std::optional<SnapshotTime> snapshot;  // Unless it is pinned.
    bool is_valid = true;
    bool was_read = false;  // So its access time is no longer the one in `facts`.
    struct stat facts{};
    std::optional<StatxExtras> extras;
    FileTraits traits;
    std::string path;
    State state = State::idle;
    Bytes content;  // Its beginning, or all entries of a directory.

    [[nodiscard]] uint64_t size() const { return static_cast<uint64_t>(facts.st_size); }
    [[nodiscard]] bool is_directory() const { return S_ISDIR(facts.st_mode); }
    [[nodiscard]] bool has(uint64_t end) const { return content.size() >= std::min(end, size()); }
    [[nodiscard]] FileKey key() const { return cache::key_of(facts, traits); }
};

class CachedFiles {
public:
    using File = std::shared_ptr<CachedFile>;
    static constexpr size_t kMaxBytes = 64 << 20;

    // `tell` queues a message for home.
    CachedFiles(Contents& contents, std::function<void(const cache::FromNode&)> tell)
        : contents_(contents), tell_(std::move(tell)) {}

    void on_names(const NamesFrame&);
    [[nodiscard]] File find(PinId) const;
    // The file of an open that home has made. Null if it has been invalidated since.
    File on_opened(const cache::Opened&, Moment);
    // Makes the first `end` bytes present, or fetches them, in which case the file's state is `fetching`.
    void load(const File&, uint64_t end, const cache::FileReference&);
    // A guest is reading it.
    void note_use(CachedFile&);
    // The file that has stopped fetching, or null.
    File on_content(const cache::FileContent&);

private:
    void invalidate(PinId);
    void fill(const File&, View content);
    bool load_from_node(const File&);
    void fetch(const File&, uint64_t bytes, const cache::FileReference&, bool is_awaited);
    void fetch_after(PinId missed);

    Contents& contents_;
    std::function<void(const cache::FromNode&)> tell_;
    std::map<PinId, File> pinned_;
    std::map<uint64_t, File> fetches_;
    std::deque<std::pair<std::weak_ptr<CachedFile>, size_t>> filled_;  // The oldest content is the first.
    size_t held_bytes_ = 0;
    uint64_t last_fetch_ = 0, retired_ = 0;
};

}  // namespace omx
