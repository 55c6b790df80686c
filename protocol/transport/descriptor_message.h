// A short message with descriptors, over a unix socket of type SEQPACKET.
#pragma once
#include <optional>

#include "protocol/base/bytes.h"
#include "protocol/base/result.h"
#include "protocol/base/unique_fd.h"

namespace omx {

struct DescriptorMessage {
    static constexpr size_t kMaxBytes = 1024, kMaxDescriptors = 2;
    Bytes data;
    std::vector<UniqueFd> descriptors;  // Fewer than were sent if the receiver has none to spare.
};

// Never waits. `data` must not be empty.
Status send_message(int over, View data, std::span<const int> descriptors = {});
// Waits. Empty if the other end is gone.
std::optional<DescriptorMessage> receive_message(int over);

}  // namespace omx
