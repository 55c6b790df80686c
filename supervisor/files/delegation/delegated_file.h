// Home's half of a delegated regular file: what may be granted, whether that still holds, and the node's operations.
#pragma once
#include <sys/stat.h>

#include "protocol/base/unique_fd.h"
#include "protocol/delegation/messages.h"
#include "protocol/syscalls/table.h"

namespace omx {

// Whether a forwarded call can use up the room on which delegated writes rely.
bool may_take_disk_space(uint32_t nr, const CallArgs&);

class DelegatedFile {
public:
    struct Wishes {
        bool reads = false, writes = false, offset = false, guard = false;
    };
    // `copy` refers to the process's own open file.
    DelegatedFile(UniqueFd copy, const struct stat&, Wishes);

    [[nodiscard]] const delegation::Terms& terms() const { return terms_; }
    [[nodiscard]] int fd() const { return fd_.get(); }
    // Whether the content and the offset are still what the node believes.
    [[nodiscard]] bool is_unchanged() const;
    // Whether several more windows of writes will fit.
    [[nodiscard]] bool has_room() const;
    // Files with the same key have the same room.
    [[nodiscard]] std::array<uint64_t, 3> room_key() const { return {terms_.device, terms_.uid, terms_.gid}; }
    // False unless all of it could be read.
    bool read(int64_t offset, size_t bytes, Bytes& data) const;
    // These return 0 or an errno.
    int apply(const delegation::Write&);
    int apply(const delegation::Seek&);
    int close();

private:
    UniqueFd fd_;
    delegation::Terms terms_;
    timespec changed_{};
};

}  // namespace omx
