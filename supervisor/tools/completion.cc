#include <algorithm>

#include "loader/os/task_status.h"
#include "protocol/cluster/daemon_socket.h"
#include "remote/cluster/client_rights.h"
#include "supervisor/tools/tools.h"

namespace omx {

int complete_main(const std::vector<std::string>& words) {
    // A node chooses its name, which must not put syntax on a command line.
    auto is_harmless = [](unsigned char c) { return std::isalnum(c) || c == '-' || c == '_' || c == '.'; };
    for (const auto& word : words) {
        if (word == ":pid") {
            for (auto pid : all_processes())
                if (pid.value != getpid() && owner_of_process(pid.value) == geteuid()) fmt::print("{}\n", pid.value);
        } else if (word == ":place") {
            for (const auto& node : nodes_of_cluster().value_or(std::vector<NodeRow>()))
                if (!node.is_home && std::ranges::all_of(node.name, is_harmless)) fmt::print("{}\n", node.name);
        } else {
            fmt::print("{}\n", word);
        }
    }
    return 0;
}

}  // namespace omx
