// A preloaded library as a file, which nodes can cache. It lies in the user's cache directory, or else in a private
// temporary one.
#pragma once
#include <optional>
#include <string>

#include "protocol/base/bytes.h"
#include "protocol/base/types.h"

namespace omx {

class LibraryFile {
public:
    LibraryFile(std::string name_prefix, View content) : name_prefix_(std::move(name_prefix)), content_(content) {}

    // Makes the file if it is missing. Empty if there is no place for it, or this process might fail to load it.
    std::optional<std::string> path_for(HomePid);

private:
    bool provide();

    std::string name_prefix_, path_;
    View content_;
};

}  // namespace omx
