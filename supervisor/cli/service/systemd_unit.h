// The systemd unit of this machine's node.
#pragma once
#include <chrono>
#include <filesystem>
#include <optional>

#include "supervisor/cli/service/node_service.h"
#include "supervisor/cli/service/spawn.h"

namespace omx {

// The text of node.service.in, which the build embeds.
std::string_view node_unit_template();

std::filesystem::path unit_path(ServiceKind);
std::string systemd_unit(ServiceKind, const Words& command);
// The lines that keep a user's unit from starting on other machines.
std::string host_conditions();
// The reverse of systemd_unit.
Words command_of_unit(std::string_view text);
// The same unit, for a program at another path.
std::string with_program(std::string unit, const std::string& program);

bool systemctl(ServiceKind, Words);
// As systemctl shows it, such as "1min 30s". None for "infinity".
std::optional<std::chrono::seconds> parse_time_span(const std::string&);

}  // namespace omx
