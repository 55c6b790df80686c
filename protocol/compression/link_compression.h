// Compresses a link's frames where that pays. It owns the buffers, and takes the times that the policy needs.
#pragma once
#include "protocol/compression/compression_policy.h"
#include "protocol/compression/frame_codec.h"

namespace omx {

class LinkCompression {
public:
    // After each attempt to send. `is_full`: the socket has not taken all.
    void note_sent(int socket, size_t bytes, bool is_full);
    // The body of a `compressed` frame, or nothing if the frame is to be sent as it is.
    View pack(FrameType, View head, View tail);
    std::optional<FrameCodec::Unpacked> unpack(View body) { return codec_.unpack(body); }

private:
    FrameCodec codec_;
    CompressionPolicy policy_;
    std::optional<double> full_since_;
};

}  // namespace omx
