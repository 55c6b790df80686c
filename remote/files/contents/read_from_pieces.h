// How Contents and LazyFiles read home's files. The PieceReader lies in a higher layer.
#pragma once
#include <functional>

#include "protocol/wire/frames.h"

namespace omx {

// The parts of a range ascend without a gap, and all but the last end at a page boundary. The last comes early after an
// error, or if the file has shrunk.
struct FilePart {
    uint64_t offset = 0;
    int32_t error = 0;
    bool is_last = false;
    View data;
};
using PartSink = std::function<void(const FilePart&)>;

// The range is not empty, and lies within the key's size. The sink runs later, from the event loop.
using ReadFromPieces = std::function<void(const FileKey&, uint64_t from, uint64_t end, PartSink)>;

}  // namespace omx
