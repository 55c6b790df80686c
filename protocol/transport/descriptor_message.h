// A short message with descriptors, over a unix socket of type SEQPACKET.
#pragma once
#include <optional>

#include "protocol/base/bytes.h"
#include "protocol/base/result.h"
#include "protocol/base/unique_fd.h"

namespace omx {

struct DescriptorMessage {
    static constexpr size_t kMaxBytes = 1024, kMaxDescriptors = 253;  // The latter is SCM_MAX_FD.
    Bytes data;
    std::vector<UniqueFd> descriptors;  // Fewer than were sent if the receiver has none to spare.
    bool lacks_descriptors = false;
};

// Never waits. `data` must not be empty.
Status send_message(int over, View data, std::span<const int> descriptors = {});
// Empty if the other end is gone, or if it would have to wait although `flags` has MSG_DONTWAIT.
std::optional<DescriptorMessage> receive_message(int over, int flags = 0);

}  // namespace omx
