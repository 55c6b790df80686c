#include "protocol/syscalls/listing.h"
#include "supervisor/cli/cli.h"
#include "supervisor/cluster/mover.h"
#include <cstdio>
#include <fmt/core.h>

namespace {

using namespace omx;

int syscalls_main(const SyscallsOptions& options) {
    using Format = SyscallsOptions::Format;
    std::string text = options.format == Format::json       ? syscalls_json()
                       : options.format == Format::markdown ? syscalls_markdown()
                                                            : syscalls_text();
    bool written = std::fwrite(text.data(), 1, text.size(), stdout) == text.size() && std::fflush(stdout) == 0;
    return written ? 0 : kExitOurFailure;
}

struct Dispatch {
    int operator()(const RunOptions& o) const { return run_main(o); }
    int operator()(const NodeOptions& o) const { return node_main(o); }
    int operator()(const DoctorOptions& o) const { return doctor_main(o); }
    int operator()(const SyscallsOptions& o) const { return syscalls_main(o); }
    int operator()(const PsOptions& o) const { return ps_main(o); }
    int operator()(const MoveOptions& o) const { return move_main(o); }
    int operator()(const AttachOptions& o) const { return attach_main(o); }
    int operator()(const NodesOptions& o) const { return nodes_main(o); }
    int operator()(const WhyOptions& o) const { return why_main(o); }
};

}  // namespace

int main(int argc, char** argv) {
    if (argc == 2 && argv[1] == kMoverArgument) return mover_main();
    auto invocation = parse_command_line(argc, argv);
    if (!invocation) return invocation.error().status;
    return std::visit(Dispatch{}, *invocation);
}
