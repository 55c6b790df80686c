// Reading a file through a mapping, which raises no inotify event, unlike pread.
#pragma once
#include <cstdint>
#include <optional>

#include "protocol/base/bytes.h"
#include "protocol/base/unique_mapping.h"

namespace omx {

// The status flags of an open file, if mapping it now would change its access time. With O_NOATIME added it would not.
std::optional<int> flags_if_mapping_is_an_access(int fd);

// A piece of a file, mapped without changing the access time. `fd` may be a process's own open file.
class MappedPiece {
public:
    MappedPiece(int fd, uint64_t offset, size_t bytes);

    // Empty if it cannot be mapped or reaches beyond the end of the file. Touch it only under touch_mapped.
    View bytes() const { return bytes_; }

private:
    UniqueMapping pages_;
    View bytes_;
};

// Fills `to` from `mapped`, which shows `fd` at `offset`. If that is empty or the file has shrunk, it is a pread, with
// its result.
ssize_t read_silently(int fd, uint64_t offset, View mapped, Bytes& to);

}  // namespace omx
