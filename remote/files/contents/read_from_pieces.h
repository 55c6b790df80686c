// How Contents and LazyFiles reach the piece cache, which lies in a higher layer.
#pragma once
#include <functional>

#include "protocol/wire/frames.h"

namespace omx {

// True if it will answer the request as home answers a `file_get`. Otherwise the caller sends that frame.
using ReadFromPieces = std::function<bool(uint64_t request, const FileKey&, const FileGet&)>;

}  // namespace omx
