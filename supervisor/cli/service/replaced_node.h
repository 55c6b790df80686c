// Remembers how this machine's node runs, so that it can run that way again after its successor has failed.
#pragma once
#include <filesystem>

#include "protocol/base/unique_fd.h"
#include "supervisor/cli/service/node_service.h"
#include "supervisor/cli/service/spawn.h"

namespace omx {

class ReplacedNode {
public:
    // Before the node is stopped.
    explicit ReplacedNode(ServiceKind);

    // A node that did not run gets only its unit back.
    [[nodiscard]] Status restore() const;

private:
    [[nodiscard]] Status restore_unit() const;

    ServiceKind kind_;
    Words command_;
    std::string unit_;
    UniqueFd program_;            // The file may be replaced or removed meanwhile.
    std::filesystem::path path_;  // Empty if that has happened already, as when a package was upgraded.
};

}  // namespace omx
