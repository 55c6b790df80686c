#include "supervisor/admin/node_service.h"

#include <poll.h>
#include <sys/socket.h>
#include <sys/syscall.h>

#include <csignal>
#include <fstream>

#include "protocol/cluster/daemon_socket.h"
#include "protocol/cluster/system_service.h"
#include "supervisor/admin/spawn.h"
#include "supervisor/admin/system_setup.h"

namespace omx {

namespace {

namespace fs = std::filesystem;

constexpr std::chrono::seconds kStartPatience{20};
constexpr int kLookMs = 10;

std::string unit_name(ServiceKind kind) {
    return kind == ServiceKind::system ? "omxsup.service" : "omxsup-cluster.service";
}

fs::path unit_path(ServiceKind kind) {
    return (kind == ServiceKind::system ? "/etc/systemd/system" : user_key_directory().parent_path() / "systemd/user") /
           unit_name(kind);
}

bool systemctl(ServiceKind kind, Words words) {
    words.insert(words.begin(), {"systemctl", kind == ServiceKind::system ? "--system" : "--user"});
    return succeeds(std::move(words));
}

fs::path log_path(ServiceKind kind) {
    if (kind == ServiceKind::system) return "/var/log/omxsup.log";
    const char *state = std::getenv("XDG_STATE_HOME"), *home = std::getenv("HOME");
    return (state && state[0] == '/' ? fs::path(state) : fs::path(home ? home : "") / ".local/state") /
           "omxsup/node.log";
}

UniqueFd watch_process(pid_t pid) { return UniqueFd(static_cast<int>(syscall(SYS_pidfd_open, pid, 0))); }

// Nothing tells when a socket begins to listen. `process` is a pidfd, or -1.
bool await_node(int process) {
    for (auto end = std::chrono::steady_clock::now() + kStartPatience; !node_is_running();) {
        pollfd exited{process, POLLIN, 0};
        if (poll(&exited, 1, kLookMs) == 1 || std::chrono::steady_clock::now() > end) return false;
    }
    return true;
}

Result<std::string> start_under_systemd(ServiceKind kind, const Words& command) {
    auto path = unit_path(kind);
    auto unit = unit_name(kind);
    bool is_system = kind == ServiceKind::system;
    std::error_code ignored;
    fs::create_directories(path.parent_path(), ignored);
    if (!(std::ofstream(path) << systemd_unit(kind, command) << std::flush))
        return fail_errno("can't write " + printable(path.string()));
    if (!systemctl(kind, {"daemon-reload"}) || !systemctl(kind, {"enable", "--now", unit}) || !await_node(-1))
        return fail(fmt::format("the node did not start; see `journalctl {}-u {}`", is_system ? "" : "--user ", unit));
    if (is_system) return "as the systemd service " + unit;
    bool lingers = succeeds({"loginctl", "--no-ask-password", "enable-linger"});
    return fmt::format("as the systemd user service {}{}", unit,
                       lingers ? "" : ", until you log out (see `loginctl enable-linger`)");
}

Result<std::string> start_detached(ServiceKind kind, const Words& command) {
    auto log = log_path(kind);
    std::error_code ignored;
    fs::create_directories(log.parent_path(), ignored);
    // Root's environment is not for the service's account to read.
    std::array<char*, 1> empty{};
    auto pid = spawn(command, log.c_str(), kind == ServiceKind::system ? empty.data() : environ);
    if (!pid) return std::unexpected(pid.error());
    if (await_node(watch_process(*pid).get()))
        return fmt::format("detached, until the machine restarts; its log is {}", printable(log.string()));
    std::string line, last;
    for (std::ifstream file(log); std::getline(file, line);) last = line;
    return fail("the node did not start: " + printable(last.starts_with("omxsup: ") ? last.substr(8) : last));
}

// systemd expands %, and in a command line also $.
std::string quoted(std::string_view word, bool is_command) {
    std::string text = "\"";
    for (unsigned char c : word) {
        if (c < ' ' || c == '"' || c == '\\')
            text += fmt::format("\\x{:02x}", c);
        else
            text.append(c == '%' || (c == '$' && is_command) ? 2 : 1, static_cast<char>(c));
    }
    return text + '"';
}

}  // namespace

std::string systemd_unit(ServiceKind kind, const Words& command) {
    bool is_system = kind == ServiceKind::system;
    std::string line, environment = is_system ? fmt::format("User={}\n", system_account().value_or(0)) : "";
    for (const auto& word : command) line += (line.empty() ? "" : " ") + quoted(word, !line.empty());
    for (const char* name : {"XDG_CONFIG_HOME", "OMXSUP_DAEMON"})
        if (const char* value = std::getenv(name); value && !is_system)
            environment += fmt::format("Environment={}\n", quoted(fmt::format("{}={}", name, value), false));
    // From the last to the first, so that no value is searched.
    std::string unit(node_unit_template());
    using Field = std::pair<std::string_view, std::string>;
    for (const auto& [name, value] : {Field("@target@", is_system ? "multi-user" : "default"),
                                      Field("@settings@", environment), Field("@command@", line)})
        unit.replace(unit.find(name), name.size(), value);
    return unit;
}

bool node_is_running() { return connect_to_daemon(own_daemon_socket_name()).has_value(); }

Result<std::string> start_node_service(ServiceKind kind, const Words& options) {
    std::error_code unknown;
    Words command{fs::read_symlink("/proc/self/exe", unknown), "node"};
    if (unknown) return fail_errno("can't find omxsup's own program file", unknown.value());
    if (kind == ServiceKind::system) {
        auto installed = install_program();
        if (!installed) return installed;
        command = {*installed, "node", "--system"};
    }
    command.insert(command.end(), options.begin(), options.end());
    return systemctl(kind, {"show-environment"}) ? start_under_systemd(kind, command) : start_detached(kind, command);
}

Status stop_node_service(ServiceKind kind) {
    if (std::error_code ignored; fs::exists(unit_path(kind), ignored)) {
        systemctl(kind, {"disable", "--now", unit_name(kind)});
        fs::remove(unit_path(kind), ignored);
    }
    auto socket = connect_to_daemon(own_daemon_socket_name());
    if (!socket) return {};
    ucred daemon{};
    socklen_t size = sizeof daemon;
    if (getsockopt(socket->get(), SOL_SOCKET, SO_PEERCRED, &daemon, &size) != 0)
        return fail_errno("can't find the node");
    auto process = watch_process(daemon.pid);
    if (syscall(SYS_pidfd_send_signal, process.get(), SIGTERM, nullptr, 0) != 0)
        return fail_errno("can't stop the node");
    pollfd exited{process.get(), POLLIN, 0};
    poll(&exited, 1, -1);
    return {};
}

}  // namespace omx
