#include "supervisor/cli/run/library_requests.h"

#include <csignal>
#include <sstream>

#include "protocol/cluster/daemon_socket.h"
#include "protocol/transport/tunnel_address.h"
#include "supervisor/cli/run/commands.h"
#include "supervisor/cli/run/migrate.h"
#include "supervisor/links/control/asking.h"

namespace omx {
namespace {

Result<std::string> list_nodes() {
    auto nodes = nodes_of_cluster();
    if (!nodes) return std::unexpected(Error{nodes.error().what, ENETDOWN});
    sort_nodes(*nodes);
    std::string text;
    for (const auto& node : *nodes)
        text += fmt::format("{}\t{}\t{:d}\t{:d}\t{}\t{}\t{:.0f}\t{:.0f}\t{}\n", node.name, node.address, node.is_home,
                            node.unusable.empty(), node.cpus, node.guests, node.load * 1000, node.speed * 1000,
                            uint64_t{node.free_mib} << 20);
    return text;
}

// The errno says whether the process is missing or another user's.
std::unexpected<Error> failure_of(pid_t pid, const Error& error) {
    int code = kill(pid, 0) == 0 ? EIO : errno;
    return std::unexpected(Error{error.what, code});
}

}  // namespace

Result<std::string> serve_library(const LibraryRequest& request, RunOptions job) {
    std::istringstream words(request.text);
    std::string verb, rest;
    pid_t pid = -1;
    std::getline(words >> verb >> pid >> std::ws, rest);
    if (pid < 0 || (verb == "migrate" && rest.empty())) return fail_errno(request.text, EINVAL);
    if (pid == 0) pid = request.caller;
    if (request.is_confined && (pid != request.caller || is_ssh_place(rest)))
        return std::unexpected(Error{"a confined process may steer only itself, and not over ssh", EPERM});
    if (verb == "nodes") return list_nodes();
    if (verb == "where") {
        auto standing = standing_in_job(HomePid(pid));
        return standing ? Result<std::string>(standing->placed.place) : failure_of(pid, standing.error());
    }
    if (verb != "steer" && verb != "migrate") return fail_errno(verb, ENOSYS);
    job.command = {"libomxsup", std::to_string(pid)};
    job.balancing = {};
    auto done = verb == "steer" ? ask_to_move(HomePid(pid), Wish::steer, rest) : move_on_request({pid, rest}, job);
    return done ? Result<std::string>() : failure_of(pid, done.error());
}

}  // namespace omx
