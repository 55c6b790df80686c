#include "remote/daemon/gate/admin_desk.h"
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

namespace omx {

static int run_command(const SyscallsOptions& options) {
    std::string text = options.json ? syscalls_json() : options.markdown ? syscalls_markdown() : syscalls_text();
    bool written = std::fwrite(text.data(), 1, text.size(), stdout) == text.size() && std::fflush(stdout) == 0;
    return written ? 0 : kExitOurFailure;
}

int dispatch_command(int argc, char** argv) {
    if (argc == 2 && argv[1] == kMoverArgument) return mover_main(serve_library);
    if (argc == 2 && argv[1] == kMemberArgument) return member_main();
    if (argc == 2 && argv[1] == kSaverArgument) return saver_main();
    if (argc == 3 && std::string_view(argv[1]) == kOrderArgument) return exit_status_of(carry_out_order(argv[2]));
    if (argc == 4 && argv[1] == kSshNodeArgument && argv[2] == kSshChange) return ssh_change_main(argv[3]);
    if (argc == 4 && argv[1] == kSshNodeArgument) return argv[2] == kSshAdmit ? ssh_admit_main(argv[3]) : ssh_node_main(argv[2], argv[3]);
    if (argc >= 2 && argv[1] == kCompleteArgument)
        return with_checked_stdout([&] { return complete_main(words_that_may_follow({argv + 2, argv + argc})); });
    std::string node = "node";
    bool only_checks = argc >= 2 && argv[1] == kCheckNodeArgument;
    if (only_checks) argv[1] = node.data();
    auto line = parse_command_line(argc, argv);
    if (!line) return line.error().status;
    if (auto* options = std::get_if<NodeOptions>(&line->invocation); options && only_checks) return exit_status_of(check_node(*options));
    trust_other_users(line->insecure);
    auto run = [](const auto& options) { return exit_status_of(run_command(options)); };
    return with_checked_stdout([&] { return std::visit(run, line->invocation); });
}

}  // namespace omx
