#include "supervisor/cluster/mover.h"

#include <fcntl.h>
#include <spawn.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>

#include <csignal>

#include "loader/os/cpu_usage.h"
#include "policy/rules/node_rules.h"
#include "protocol/base/monotonic.h"
#include "protocol/cluster/daemon_socket.h"
#include "supervisor/base/caller_stderr.h"
#include "supervisor/base/node_trust.h"
#include "supervisor/base/output.h"
#include "supervisor/cli/migrate.h"
#include "supervisor/session/greeting.h"

namespace omx {
namespace {

// Where a mover finds its descriptors.
enum Slot : int { order_slot = 3, messages_slot, stats_slot, trace_slot, tie_slot, caller_slot, first_free_slot };

int if_open(Slot slot) { return fcntl(slot, F_SETFD, FD_CLOEXEC) == 0 ? slot : -1; }

RunOptions job_of(const MoverOrder& order) {
    RunOptions job{.command = {order.program},
                   .balancing = {.daemon = order.daemon,
                                 .by_balancer = true,
                                 .moves = order.moves,
                                 .messages = if_open(messages_slot),
                                 .stats = if_open(stats_slot),
                                 .trace = if_open(trace_slot),
                                 .tie = if_open(tie_slot)}};
    job.options() = order.options;
    return job;
}

MoveOutcome carry_out(const Proposal& proposal, const RunOptions& job) {
    MoveOutcome outcome{.move = proposal.move};
    double start = monotonic_seconds();
    auto reached = proposal.node.empty() ? UniqueFd() : reach_node(proposal.node, proposal.own_user_only);
    auto moved = reached ? move_process(HomePid(proposal.pid), proposal.node.empty() ? "home" : proposal.node, job)
                         : std::unexpected(reached.error());
    if (moved) {
        outcome.bytes = static_cast<float>(moved->bytes);
        outcome.seconds = static_cast<float>(monotonic_seconds() - start);
        return outcome;
    }
    std::string_view error = moved.error().what;
    outcome.node_fault = !reached || (moved.error().code == kNodeDoesNotGreet && !error.contains(kNotAdmitted));
    if (auto own = fmt::format("process {}: ", proposal.pid); error.starts_with(own)) error.remove_prefix(own.size());
    outcome.error = error.empty() ? "it failed" : error;
    return outcome;
}

}  // namespace

MoverSetup mover_for(const JobSetup& setup) {
    return {.order = {.options = setup},
            .messages = reader_awaits_end(setup.messages.get()) ? -1 : setup.messages.get(),
            .stats = setup.stats_file.get(),
            .trace = setup.trace_file.get(),
            .tie = setup.tie.get()};
}

void answer_library(int socket, const Result<std::string>& answer) {
    auto text =
        answer ? "0 " + *answer
               : fmt::format("{} {}", answer.error().code ? answer.error().code : EIO, printable(answer.error().what));
    std::ignore = write_text(socket, text, "");
    shutdown(socket, SHUT_WR);
}

Status start_mover(const MoverSetup& setup) {
    Bytes bytes;
    Writer out(bytes);
    codec::put(out, setup.order);
    codec::put(out, trusts_other_users());
    UniqueFd order(memfd_create("omxsup-order", MFD_CLOEXEC));
    if (!order || write(order.get(), bytes.data(), bytes.size()) != std::ssize(bytes))
        return fail_errno("can't start a mover");
    posix_spawn_file_actions_t actions;
    posix_spawn_file_actions_init(&actions);
    std::vector<UniqueFd> copies;  // Above the slots, so that filling one slot overwrites no other's source.
    int slot = order_slot;
    for (int fd : {order.get(), setup.messages, setup.stats, setup.trace, setup.tie, setup.caller}) {
        const auto& copy = copies.emplace_back(fcntl(fd, F_DUPFD_CLOEXEC, first_free_slot));
        if (copy) posix_spawn_file_actions_adddup2(&actions, copy.get(), slot);
        slot++;
    }
    posix_spawnattr_t attributes;
    posix_spawnattr_init(&attributes);
    sigset_t none;
    sigemptyset(&none);
    posix_spawnattr_setsigmask(&attributes, &none);
    posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK);
    std::string name = "omxsup", argument(kMoverArgument);
    std::array<char*, 3> words{name.data(), argument.data(), nullptr};
    // This is the supervisor's own program even after an upgrade has replaced the file.
    int error = posix_spawn(nullptr, "/proc/self/exe", &actions, &attributes, words.data(), environ);
    posix_spawnattr_destroy(&attributes);
    posix_spawn_file_actions_destroy(&actions);
    return error ? fail_errno("can't start a mover", error) : Status();
}

int mover_main(ServeLibrary serve) {
    prctl(PR_SET_NAME, "omxsup-mover");
    auto bytes = read_proc_file(fmt::format("/proc/self/fd/{}", std::to_underlying(order_slot)));
    close(order_slot);
    Reader in(std::as_bytes(std::span(bytes)));
    MoverOrder order;
    codec::get(in, order);
    bool insecure = false;
    codec::get(in, insecure);
    if (!in.finished()) return kExitOurFailure;
    trust_other_users(insecure);
    if (order.request.caller) {
        fcntl(if_open(caller_slot), F_SETFL, 0);  // A list of nodes may be more than the socket holds.
        answer_library(caller_slot, serve(order.request, job_of(order)));
        return 0;
    }
    return tell_daemon({carry_out(order.proposal, job_of(order))}, order.daemon) ? 0 : kExitOurFailure;
}

}  // namespace omx
