#include "remote/daemon/main/ssh_node.h"

#include <fcntl.h>
#include <unistd.h>

#include <csignal>

#include "protocol/base/descriptor_io.h"
#include "protocol/base/stderr.h"
#include "protocol/transport/listener_owner.h"
#include "protocol/transport/pump.h"
#include "protocol/transport/tunnel_address.h"
#include "remote/daemon/main/node.h"

namespace omx {

namespace {

constexpr int kSshNodeFailure = 125, kConnectMs = 5000;

// The node outlives this connection, so it keeps none of sshd's descriptors.
[[noreturn]] void become_node(const std::string& address, int report, int starter) {
    constexpr int kStarter = 3;
    setsid();
    int nothing = open("/dev/null", O_RDONLY | O_CLOEXEC);
    if (nothing < 0) _exit(kSshNodeFailure);
    dup2(nothing, STDIN_FILENO);
    dup2(report, STDOUT_FILENO);
    dup2(report, STDERR_FILENO);
    dup2(starter, kStarter);
    close_range(kStarter + 1, ~0U, 0);
    if (chdir("/") != 0) _exit(kSshNodeFailure);
    _exit(node_main({.listen = address, .max_jobs = 1, .given = {"max-jobs"}, .starter = kStarter}));
}

// The node waits for its job as long as the returned descriptor is open.
Result<UniqueFd> start_node(const std::string& address) {
    auto [reader, writer] = OMX_VALUE(make_pipe());
    auto [starter, tie] = OMX_VALUE(make_pipe());
    pid_t node = fork();
    if (node < 0) return fail_errno("can't start a node");
    if (node == 0) become_node(address, writer.get(), starter.get());
    writer.reset();
    // It says that it listens, or its last line says why it cannot.
    std::string line;
    for (char next = 0, last = 0; read(reader.get(), &next, 1) == 1; last = next) {
        if (last == '\n') line.clear();
        if (next != '\n')
            line += next;
        else if (line.contains(" listening on "))
            return std::move(tie);
    }
    return fail("the node did not start: " + line);
}

Result<UniqueFd> reach_own_node(const std::string& text) {
    auto address = Address::parse(text);
    auto socket = address ? connect_to(*address, kConnectMs) : std::unexpected(address.error());
    // Once the node has ended, any user can take its name.
    if (socket) OMX_TRY(check_listener_owner(socket->get()));
    return socket;
}

}  // namespace

bool say_to_tunnel(std::string_view word) {
    auto line = fmt::format("\n{}{}\n", kSshMark, word);
    return write(STDOUT_FILENO, line.data(), line.size()) == std::ssize(line);
}

int ssh_node_main(std::string_view mode, std::string_view id) {
    auto address = tunnel_address(id, "");
    bool rejoins = mode == kSshRejoin;
    auto tie = rejoins ? UniqueFd() : start_node(address);
    auto node = tie ? reach_own_node(address) : std::unexpected(tie.error());
    if (!node && rejoins) return say_to_tunnel(kSshGone) ? 0 : kSshNodeFailure;
    if (!node) return print_to_stderr("{}\n", node.error().what), kSshNodeFailure;
    // A shutdown signals all processes at once, and the guests need this connection to get home.
    for (int ignored : {SIGPIPE, SIGHUP, SIGTERM}) std::signal(ignored, SIG_IGN);
    if (!say_to_tunnel(kSshReady)) return kSshNodeFailure;
    pump({STDIN_FILENO, STDOUT_FILENO}, {node->get(), node->get()});
    return 0;
}

}  // namespace omx
