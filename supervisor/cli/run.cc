// `omxsup run`: starts a supervisor, lets it take hold of this very process, and becomes the command.
//
// A supervisor must not be the command's parent: it would have to stop at ^Z with the shell's job, and to imitate
// status, $! and getppid. So the command runs in the process that the shell started, and the supervisor, forked twice
// into a session of its own, is nobody's parent; it only traces.
#include "supervisor/run.h"

#include <unistd.h>

#include <algorithm>
#include <random>

#include "loader/os/task_status.h"
#include "protocol/cluster/daemon_socket.h"
#include "protocol/base/stderr.h"
#include "supervisor/cli/command.h"
#include "supervisor/base/stats.h"
#include "supervisor/job/supervise.h"

namespace omx {

namespace {

int complain(std::string_view what, int status) {
    print_to_stderr("omxsup: {}\n", what);
    return status;
}

int run_at_home(const RunOptions& o) {
    auto stats = open_output(o.stats);
    if (!stats) return complain(stats.error().what, kExitOurFailure);
    if (*stats) {
        // A job that may not leave isn't traced, so there is nothing to count: the file says where it ran and why.
        JobStats s;
        s.node = "home";
        s.where_defaulted = o.where_defaulted;
        s.processes.push_back({getpid(), o.command.at(0), "home",
                               o.where_defaulted ? "neither --on nor $OMXSUP_ON names a node" : "--home", 0, 0, 0, 0});
        auto text = s.json({});
        (void)!write(stats->get(), text.data(), text.size());
    }
    Command(o.command).become();
}

// A process has one tracer, so under strace or gdb the command stays as it is.
bool can_be_balanced() {
    return connect_to_daemon(daemon_socket_name()) && TaskStatus(HomePid(getpid())).number("TracerPid") == 0;
}

int run_balanced(RunOptions o) {
    o.balancing.daemon = daemon_socket_name();
    return run_main(o);
}

// One for each node. We begin with one of them, so that many jobs on the same nodes don't all begin on the first.
Result<HomePid> start_supervisors(RunOptions o, const TakeHold& hold) {
    o.more_nodes.push_back(o.node);
    std::ranges::shuffle(o.more_nodes, std::random_device());
    o.node = o.more_nodes.back();
    o.more_nodes.pop_back();
    auto colleagues = Colleagues::make(1 + o.more_nodes.size());
    if (!colleagues) return std::unexpected(colleagues.error());
    auto held = start_supervisor(o, hold, SupervisorMemory::copy, {}, &*colleagues);
    size_t next = 0;
    for (; !held && next < o.more_nodes.size(); next++) {
        complain(held.error().what + kWithoutThatNode, 0);
        o.node = o.more_nodes[next];
        held = start_supervisor(o, hold, SupervisorMemory::copy, {}, &*colleagues);
    }
    for (; held && next < o.more_nodes.size(); next++) {
        o.node = o.more_nodes[next];
        colleagues->become(next + 1);
        OMX_TRY(start_colleague(o, *colleagues));
    }
    return held;
}

}  // namespace

int run_main(const RunOptions& o) {
    bool at_home = o.where == RunOptions::Where::home;
    if (at_home && o.balancing.daemon.empty()) return o.where_defaulted && can_be_balanced() ? run_balanced(o) : run_at_home(o);
    Command command(o.command);
    auto hold = [root = HomePid(getpid())]() -> Result<std::vector<HeldProcess>> {
        OMX_TRY(tracee::seize(root));
        return std::vector{HeldProcess{root, {HomeTid(root.value)}}};
    };
    auto held = o.more_nodes.empty() ? start_supervisor(o, hold, SupervisorMemory::ours) : start_supervisors(o, hold);
    if (!held && at_home) return complain(held.error().what + ": the command runs here, unbalanced", 0), run_at_home(o);
    if (!held) return complain(held.error().what, kExitOurFailure);
    command.become();
}

}  // namespace omx
