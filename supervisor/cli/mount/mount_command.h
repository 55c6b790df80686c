// `omxsup mount`: the exports of all nodes under one directory (docs/reference/mfs.md).
#pragma once
#include <optional>

#include "protocol/base/result.h"

namespace omx {

struct MountOptions {
    std::string directory;
    bool foreground = false, unmount = false;
};
Status run_command(const MountOptions&);

struct FuseObstacle {
    std::string what, remedy;
};
std::optional<FuseObstacle> fuse_obstacle();

}  // namespace omx
