#include "supervisor/cli/cluster/member_commands.h"

#include "protocol/base/stderr.h"

namespace omx {

void say_now(const std::string& line) {
    fmt::print("{}\n", line);
    std::fflush(stdout);
}

OnProgress progress_of(const std::string& machine) {
    return [name = printable(machine), last = std::make_shared<std::string>()](const std::string& line) {
        if (std::exchange(*last, line) != line) print_to_stderr("omxsup: {}: {}\n", name, line);
    };
}

}  // namespace omx
