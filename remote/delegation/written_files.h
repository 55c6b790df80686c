// The files that guests have written last, so that a compiler's next stage need not read them back from home.
#pragma once
#include <deque>

#include "loader/procfs/maps.h"
#include "protocol/delegation/messages.h"

namespace omx {

class WrittenFiles {
public:
    static constexpr size_t kMaxFiles = 64, kMaxBytes = 32 << 20;

    // The file is empty now.
    void begin(FileId);
    void append(FileId, View data);
    // Empty unless the copy has home's digest. That alone makes it valid, so the copy need not follow every change.
    [[nodiscard]] View find(FileId, const delegation::Digest&) const;
    static delegation::Digest digest_of(View content);

private:
    struct File {
        FileId id;
        Bytes content;
    };
    void drop(FileId);

    std::deque<File> files_;  // The newest is the first.
    size_t bytes_ = 0;
};

}  // namespace omx
