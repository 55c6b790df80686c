// What workers hand over for the node's file cache is made unchangeable and hashed here, by a thread of its own and at
// the lowest priority: a guest is about to use that very file, and other workers wait for the daemon's answers.
#pragma once
#include "remote/files/contents/big_page_files.h"
#include "protocol/wire/frames.h"
#include "protocol/base/unique_fd.h"
#include <array>
#include <memory>
#include <optional>
#include <stop_token>
#include <vector>

namespace omx {

using ContentHash = std::array<unsigned char, 32>;      // SHA-256

// A content that nobody can change any more, by a descriptor that can't write.
struct CachedContent {
    ContentHash hash{};
    UniqueFd file;
    uint64_t held_bytes = 0;                            // whole pages, at least one: empty files cost as much
};

// A file in memory, of the size that its key says.
Status check_offer(const FileKey&, int file);
// A new open file description: whoever gets it shares no offset with others and can't write to it.
UniqueFd reader_of(int file);

// From a memfd made with MFD_ALLOW_SEALING and not mapped writable any more, which is sealed, or from any file on a tmpfs,
// if there are big pages for a copy. Nothing that its worker says is believed but the size, which must be right.
Result<CachedContent> take_content(const FileKey&, int file, uint64_t limit_bytes, const BigPageFiles*, std::stop_token = {});

class NewContents {
public:
    struct Taken {
        std::string owner;
        FileKey key;
        CachedContent content;
        std::shared_ptr<const UniqueFd> offered;        // what it was made of
    };

    NewContents(uint64_t limit_bytes, std::optional<BigPageFiles>);
    ~NewContents();                                     // what is still waiting is let go
    // Too many at once, or unsuitable: nobody will find it in the cache, that is all. `file` is held until then, or until it is taken.
    void add(std::string owner, const FileKey&, std::shared_ptr<const UniqueFd> file);
    std::vector<Taken> take();                          // those that are ready
    int fd() const;                                     // readable when there are some

private:
    struct Impl;
    std::unique_ptr<Impl> impl_;
};

}  // namespace omx
