// The body of a `compressed` frame: another frame's type and size, and its body as one LZ4 block. No state passes from
// one frame to the next, so the size of one says nothing about the contents of another.
#pragma once
#include <optional>

#include "protocol/wire/frames.h"

namespace omx {

constexpr size_t kLeastCompressedBytes = 4 << 10, kMostCompressedBytes = 5 << 20;
// A body is padded to keep this ratio. That bounds the work that full socket buffers hold in front of an urgent frame.
constexpr size_t kMostCompressionRatio = 8;

// Whether a frame of this type and size may be compressed, if it holds data of one process or one file.
bool is_compressible(FrameType, size_t bytes);

// A result is valid until the next call of the same method.
class FrameCodec {
public:
    struct Unpacked {
        FrameType type;
        View body;
    };

    // Empty unless that saves a sixteenth.
    View pack(FrameType, View head, View tail);
    // None if the body is malformed.
    std::optional<Unpacked> unpack(View body);

private:
    Bytes joined_, packed_, unpacked_;
};

}  // namespace omx
