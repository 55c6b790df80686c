// Starts and stops this machine's node in the background: as a systemd service where there is one, else detached.
#pragma once
#include <string>
#include <vector>

#include "protocol/base/result.h"

namespace omx {

enum class ServiceKind : uint8_t { personal, system };

bool node_is_running();
// `options` follow `omxsup node`. Returns when the node answers, with a phrase that says how it runs.
Result<std::string> start_node_service(ServiceKind, const std::vector<std::string>& options);
// Returns when its guests have gone home and it has ended.
Status stop_node_service(ServiceKind);

// The text of node.service.in, which the build embeds.
std::string_view node_unit_template();
std::string systemd_unit(ServiceKind, const std::vector<std::string>& command);

}  // namespace omx
