// Starts and stops this machine's node in the background: as a systemd service where there is one, else detached.
#pragma once
#include <functional>
#include <string>
#include <vector>

#include "protocol/base/result.h"

namespace omx {

enum class ServiceKind : uint8_t { personal, system };

using OnProgress = std::function<void(const std::string&)>;

bool node_is_running();
// `options` follow `omxsup node`. Returns when the node answers, with a phrase that says how it runs. After an error
// no unit is left.
Result<std::string> start_node_service(ServiceKind, const std::vector<std::string>& options);
// The same for a whole command line. It runs detached if the text of the unit is empty.
Result<std::string> start_node_command(ServiceKind, const std::vector<std::string>& command, const std::string& unit);
// Starts a node that has been stopped, by its unit if it has one.
Result<std::string> resume_node_service(ServiceKind);
// The node goes on, but does not start at the next boot.
void remove_node_unit(ServiceKind);
// Returns when its guests have gone home and it has ended. A unit would start it again at the next boot.
Status stop_node();
// The same, and its unit is removed.
Status stop_node_service(ServiceKind);
// Those of the node that runs, or else of its unit.
std::vector<std::string> present_node_command(ServiceKind);
std::vector<std::string> present_node_options(ServiceKind);
// Keeps a unit of release 0.2.0 from starting on the other machines that share the home directory.
void bind_unit_to_this_machine();

}  // namespace omx
