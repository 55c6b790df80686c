#include "supervisor/programs/wide/outside_servers.h"

#include <algorithm>
#include <sstream>

#include "loader/dump/held_files.h"
#include "loader/os/cpu_usage.h"
#include "loader/os/local_files.h"
#include "loader/os/task_status.h"
#include "protocol/base/words.h"
#include "supervisor/links/control/asking.h"
#include "supervisor/programs/wide/client_commands.h"

namespace omx {
namespace {

std::vector<std::string> unix_socket_paths_of(HomePid pid) {
    constexpr int kInodeColumn = 7;
    const auto open = descriptors_by_name(HomeTid(pid.value));
    std::vector<std::string> paths;
    for (const auto& line : records_of(pid, "net/unix", '\n')) {
        std::istringstream row(line);
        std::string inode, path;
        for (int column = 0; column < kInodeColumn; column++) row >> inode;
        if (std::getline(row >> std::ws, path) && open.contains(fmt::format("socket:[{}]", inode)))
            paths.push_back(path);
    }
    return paths;
}

// Whether this user has such servers, and none of them is in a job.
bool is_served_outside(std::string_view name, const std::function<bool(std::string_view path)>& is_wanted) {
    bool is_found = false;
    for (auto pid : all_processes()) {
        if (!lower_case(read_proc_file(fmt::format("/proc/{}/comm", pid.value))).starts_with(name)) continue;
        if (TaskStatus(pid).number("Uid") != getuid() || std::ranges::none_of(unix_socket_paths_of(pid), is_wanted))
            continue;
        if (supervisor_of(pid)) return false;
        is_found = true;
    }
    return is_found;
}

std::string path_of_tmux_socket(HomePid client, const TmuxSocket& given) {
    if (!given.path.empty()) return given.path;
    auto current = variable_of(client, "TMUX");
    if (given.name.empty() && !current.empty()) return current.substr(0, current.find(','));
    auto directory = variable_of(client, "TMUX_TMPDIR");
    if (!directory.starts_with('/')) directory = "/tmp";
    // tmux resolves links, too.
    MountView mounts;
    if (auto found = find_local_file(directory, mounts)) directory = link_of_descriptor(found.get());
    return fmt::format("{}/tmux-{}/{}", directory, getuid(), given.name.empty() ? "default" : given.name);
}

bool uses_outside_tmux(HomePid client) {
    auto socket = tmux_socket_for_work(records_of(client, "cmdline"));
    if (!socket) return false;
    auto wanted = path_of_tmux_socket(client, *socket);
    return is_served_outside("tmux", [&](std::string_view path) { return path == wanted; });
}

// A session's socket is named PID.NAME.
bool uses_outside_screen(HomePid client) {
    auto session = screen_session_for_work(records_of(client, "cmdline"), variable_of(client, "STY"));
    auto directory = variable_of(client, "SCREENDIR");
    auto is_wanted = [&](std::string_view path) {
        auto name = file_name_of(path);
        return path.starts_with(directory) &&
               (name.starts_with(*session) || name.substr(name.find('.') + 1).starts_with(*session));
    };
    return session && is_served_outside("screen", is_wanted);
}

}  // namespace

OutsideServer outside_server_of(HomePid pid, std::string_view name, bool is_detached) {
    using enum OutsideServer;
    if (name == "tmux" && uses_outside_tmux(pid)) return tmux;
    if (name == "screen" && is_detached) return privileged_screen;
    if (name == "screen" && uses_outside_screen(pid)) return screen;
    return (name == "docker" || name == "docker-compose") && gives_docker_work(records_of(pid, "cmdline")) ? docker
                                                                                                           : none;
}

}  // namespace omx
