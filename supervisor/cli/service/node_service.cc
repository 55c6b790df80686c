#include "supervisor/cli/service/node_service.h"

#include <csignal>
#include <fstream>

#include "loader/os/cpu_usage.h"
#include "protocol/base/pidfd.h"
#include "protocol/cluster/daemon_socket.h"
#include "protocol/cluster/system_service.h"
#include "remote/daemon/admin/log_file.h"
#include "remote/daemon/admin/log_follower.h"
#include "supervisor/cli/service/installed_program.h"
#include "supervisor/cli/service/systemd_unit.h"

namespace omx {

namespace {

namespace fs = std::filesystem;

constexpr std::chrono::seconds kStartPatience{20};
constexpr std::chrono::milliseconds kLookEvery{10};

// Nothing tells when a socket begins to listen. A node can still fail after that, until it answers a command. `process`
// is a pidfd, or -1.
bool await_node(int process) {
    for (auto end = deadline_in(kStartPatience); !node_is_running() || !command_node("status");)
        if (await_events(process, POLLIN, deadline_in(kLookEvery)) || has_passed(end)) return false;
    return true;
}

// The lines that the log gets from now on.
LogFollower end_of_log(const fs::path& path) {
    LogFollower log(path);
    log.read();
    return log;
}

std::unexpected<Error> start_failure(LogFollower& log, std::string_view otherwise) {
    const auto message = last_message_in(log.read());
    return fail("the node did not start" + (message ? ": " + *message : fmt::format("; see {}", otherwise)));
}

void remove_unit(ServiceKind kind) {
    auto path = unit_path(kind);
    if (std::error_code ignored; !fs::exists(path, ignored)) return;
    systemctl(kind, {"disable", "--now", path.filename()});
    unlink(path.c_str());
    systemctl(kind, {"reset-failed", path.filename()});
}

Result<std::string> start_under_systemd(ServiceKind kind, const std::string& text, const fs::path& log) {
    auto path = unit_path(kind);
    auto unit = path.filename().string();
    auto news = end_of_log(log);
    bool is_system = kind == ServiceKind::system;
    std::error_code ignored;
    fs::create_directories(path.parent_path(), ignored);
    if (!(std::ofstream(path) << text << std::flush)) return fail_errno("can't write " + printable(path.string()));
    if (!systemctl(kind, {"daemon-reload"}) || !systemctl(kind, {"enable", "--now", unit}) || !await_node(-1)) {
        remove_unit(kind);
        return start_failure(news, fmt::format("`journalctl {}-u {}`", is_system ? "" : "--user ", unit));
    }
    if (is_system) return "as the systemd service " + unit;
    bool lingers = succeeds({"loginctl", "--no-ask-password", "enable-linger"});
    return fmt::format("as the systemd user service {}{}", unit,
                       lingers ? "" : ", until you log out (see `loginctl enable-linger`)");
}

Result<std::string> start_detached(ServiceKind kind, const Words& command, const fs::path& log) {
    auto news = end_of_log(log);
    // Root's environment is not for the service's account to read.
    std::array<char*, 1> empty{};
    auto request = detached_request(command);
    if (kind == ServiceKind::system) request.environment = empty.data();
    const auto pid = OMX_VALUE(spawn(std::move(request)));
    const auto process = open_pidfd(pid);
    if (await_node(process.get()))
        return fmt::format("detached, until the machine restarts; its log is {}", printable(log.string()));
    if (send_signal(process.get(), SIGKILL)) await_exit(process.get());
    return start_failure(news, "what `omxsup node` says");
}

}  // namespace

bool node_is_running() { return connect_to_daemon(own_daemon_socket_name()).has_value(); }

Result<std::string> start_node_service(ServiceKind kind, const Words& options) {
    bool is_system = kind == ServiceKind::system;
    auto program = OMX_VALUE(is_system ? install_for_system() : install_for_user());
    Words command{program, "node", "--log"};
    if (is_system) command.emplace_back("--system");
    command.insert(command.end(), options.begin(), options.end());
    auto log = node_log_path(is_system);
    if (std::error_code ignored; is_system && fs::create_directories(log.parent_path(), ignored))
        std::ignore = chown(log.parent_path().c_str(), system_account().value_or(0), -1);
    return start_node_command(kind, command, systemctl(kind, {"show-environment"}) ? systemd_unit(kind, command) : "");
}

Result<std::string> start_node_command(ServiceKind kind, const Words& command, const std::string& unit) {
    auto log = node_log_path(kind == ServiceKind::system);
    return unit.empty() ? start_detached(kind, command, log) : start_under_systemd(kind, unit, log);
}

Result<std::string> resume_node_service(ServiceKind kind) {
    auto path = unit_path(kind);
    if (std::error_code ignored; !fs::exists(path, ignored) || !systemctl(kind, {"show-environment"}))
        return start_node_service(kind, present_node_options(kind));
    bool is_system = kind == ServiceKind::system;
    auto log = node_log_path(is_system);
    auto unit = path.filename().string();
    auto news = end_of_log(log);
    if (systemctl(kind, {"start", unit}) && await_node(-1))
        return fmt::format("as the systemd {}service {}", is_system ? "" : "user ", unit);
    systemctl(kind, {"stop", unit});  // systemd would try again and again.
    return start_failure(news, fmt::format("`journalctl {}-u {}`", is_system ? "" : "--user ", unit));
}

void remove_node_unit(ServiceKind kind) {
    auto path = unit_path(kind);
    if (std::error_code ignored; !fs::exists(path, ignored)) return;
    systemctl(kind, {"disable", path.filename()});
    unlink(path.c_str());
}

Status stop_node() {
    if (!node_is_running()) return {};
    auto pid = OMX_VALUE(daemon_pid(own_daemon_socket_name()));
    auto process = open_pidfd(pid);
    if (!send_signal(process.get(), SIGTERM)) return fail_errno("can't stop the node");
    await_exit(process.get());
    return {};
}

Status stop_node_service(ServiceKind kind) {
    remove_unit(kind);
    return stop_node();
}

Words present_node_command(ServiceKind kind) {
    auto pid = daemon_pid(own_daemon_socket_name());
    if (!pid) return command_of_unit(read_proc_file(unit_path(kind)));
    return records_of(HomePid(*pid), "cmdline");
}

Words present_node_options(ServiceKind kind) {
    Words words = present_node_command(kind), options;
    for (size_t at = 2; at < words.size(); at++) {
        if (words[at] == "--token")
            at++;
        else if (words[at] != "--log" && words[at] != "--system" && !words[at].starts_with("--token="))
            options.push_back(words[at]);
    }
    return options;
}

void bind_unit_to_this_machine() {
    constexpr std::string_view kSection = "[Unit]\n";
    auto path = unit_path(ServiceKind::personal);
    auto text = read_proc_file(path);
    if (text.starts_with(kSection) && !text.contains("\nConditionHost="))
        std::ofstream(path) << text.insert(kSection.size(), host_conditions());
}

}  // namespace omx
