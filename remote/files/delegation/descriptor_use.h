// What a system call does to its process's descriptors, as far as a delegation depends on it.
#pragma once
#include "protocol/delegation/messages.h"
#include "remote/process/records/guest.h"

namespace omx {

struct DescriptorUse {
    enum class Kind : uint8_t {
        none,
        reads,
        writes,
        changes,   // It does something else to the offset, the flags or the content.
        replaces,  // It closes or duplicates.
        polls,     // This and the following kinds may concern any descriptor.
        replaces_all,
        affects_job,
    };
    Kind kind = Kind::none;
    std::array<int, 2> fds{-1, -1};

    static DescriptorUse of(uint32_t nr, const CallArgs&);
    [[nodiscard]] bool concerns(int fd) const { return kind >= Kind::polls || fds[0] == fd || fds[1] == fd; }
    [[nodiscard]] bool transfers() const { return kind == Kind::reads || kind == Kind::writes; }
};

// The calls that home is making for a process, by their use of one descriptor.
struct CallsInFlight {
    unsigned reads = 0, writes = 0, polls = 0, others = 0;
    uint64_t written_bytes = 0;

    void add(Guests&, const GuestProcess&, int fd, const GuestThread* except = nullptr);
};

// A read or write that is plain enough for the node to serve.
struct GuestTransfer {
    bool writes = false;
    std::optional<int64_t> offset;
    uint32_t bytes = 0;
    std::vector<LongTransfer::Buffer> buffers;

    static std::optional<GuestTransfer> of(GuestThread&, const GuestCall&,
                                           uint32_t max_bytes = delegation::kMaxTransferBytes);
    // Splits off up to so many bytes.
    GuestTransfer take_front(uint32_t max_bytes);
    // Both fail at a bad pointer, whose error is home's to give.
    [[nodiscard]] bool gather(GuestThread&, Bytes& data) const;
    [[nodiscard]] bool scatter(GuestThread&, std::span<const View> pieces) const;
};

}  // namespace omx
