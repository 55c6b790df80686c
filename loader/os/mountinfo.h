// The lines of /proc/PID/mountinfo (proc_pid_mountinfo(5)).
#pragma once
#include <sys/types.h>

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

namespace omx {

struct MountEntry {
    uint64_t id = 0, parent = 0;
    dev_t device = 0;
    std::string root, place, type;        // `place` has no escapes.
    std::string options, system_options;  // Each option stands between two commas.

    [[nodiscard]] bool has(const std::string& option) const { return options.contains("," + option + ","); }
};

// It skips malformed lines.
std::vector<MountEntry> parse_mountinfo(std::string_view);

}  // namespace omx
