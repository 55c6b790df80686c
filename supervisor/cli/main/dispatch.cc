#include "remote/daemon/gate/admin_desk.h"
#include "remote/daemon/helpers/own_limits.h"
#include "supervisor/cli/members/member_change.h"
#include "supervisor/cli/service/node_restart.h"
#include "supervisor/cli/members/ssh_enrolment.h"
#include "remote/daemon/main/ssh_node.h"
#include "protocol/syscalls/listing.h"
#include "supervisor/cli/main/cli.h"
#include "supervisor/cli/main/dispatch.h"
#include "supervisor/job/balancing/mover.h"
#include "supervisor/links/node/node_trust.h"
#include "supervisor/base/os/output.h"
#include "supervisor/saving/freeze/freeze_requests.h"
#include "supervisor/job/loop/supervise.h"
#include "supervisor/cli/run/library_requests.h"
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
    int operator()(const NodeOptions& o) const { return raise_own_limits(), join_and_run_node(o); }
    int operator()(const DoctorOptions& o) const { return doctor_main(o); }
    int operator()(const SyscallsOptions& o) const { return syscalls_main(o); }
    int operator()(const PsOptions& o) const { return ps_main(o); }
    int operator()(const MoveOptions& o) const { return move_main(o); }
    int operator()(const AttachOptions& o) const { return attach_main(o); }
    int operator()(const NodesOptions& o) const { return nodes_main(o); }
    int operator()(const ClusterOptions& o) const { return cluster_main(o); }
    int operator()(const WhyOptions& o) const { return why_main(o); }
    int operator()(const PolicyOptions& o) const { return policy_main(o); }
    int operator()(const TopOptions& o) const { return top_main(o); }
    int operator()(const GuestsOptions& o) const { return guests_main(o); }
    int operator()(const CtlOptions& o) const { return ctl_main(o); }
    int operator()(const CheckpointOptions& o) const { return checkpoint_main(o); }
    int operator()(const LockOptions& o) const { return lock_main(o); }
    int operator()(const EventsOptions& o) const { return events_main(o); }
    int operator()(const JobsOptions& o) const { return jobs_main(o); }
    int operator()(const CancelOptions& o) const { return cancel_main(o); }
    int operator()(const SaveOptions& o) const { return save_main(o); }
    int operator()(const RestoreOptions& o) const { return restore_main(o); }
    int operator()(const MountOptions& o) const { return mount_main(o); }
};

}  // namespace

int omx::dispatch_command(int argc, char** argv) {
    if (argc == 2 && argv[1] == kMoverArgument) return mover_main(serve_library);
    if (argc == 2 && argv[1] == kMemberArgument) return member_main();
    if (argc == 2 && argv[1] == kSaverArgument) return saver_main();
    if (argc == 3 && std::string_view(argv[1]) == kOrderArgument) return order_main(argv[2]);
    if (argc == 4 && argv[1] == kSshNodeArgument && argv[2] == kSshChange) return ssh_change_main(argv[3]);
    if (argc == 4 && argv[1] == kSshNodeArgument) return argv[2] == kSshAdmit ? ssh_admit_main(argv[3]) : ssh_node_main(argv[2], argv[3]);
    if (argc >= 2 && argv[1] == kCompleteArgument)
        return with_checked_stdout([&] { return complete_main(words_that_may_follow({argv + 2, argv + argc})); });
    std::string node = "node";
    bool only_checks = argc >= 2 && argv[1] == kCheckNodeArgument;
    if (only_checks) argv[1] = node.data();
    auto line = parse_command_line(argc, argv);
    if (!line) return line.error().status;
    if (auto* options = std::get_if<NodeOptions>(&line->invocation); options && only_checks) return check_node_main(*options);
    trust_other_users(line->insecure);
    return with_checked_stdout([&] { return std::visit(Dispatch{}, line->invocation); });
}
