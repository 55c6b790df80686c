// Reads a node's log as it grows, also across a rotation. It owns the position in the log.
#pragma once
#include <filesystem>
#include <string>

#include "protocol/base/unique_fd.h"

namespace omx {

class LogFollower {
public:
    explicit LogFollower(std::filesystem::path);

    // The whole lines that have not been returned yet, fit for a terminal. The first call begins with PATH.1.
    std::string read();
    // Returns when there may be more, or with false when nobody reads `output` any longer.
    [[nodiscard]] bool await_more(int output) const;

private:
    void read_to_end(std::string& lines);

    std::filesystem::path path_;
    UniqueFd changes_, file_;
    std::string pending_;
};

}  // namespace omx
