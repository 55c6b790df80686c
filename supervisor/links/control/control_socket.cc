#include "supervisor/links/control/control_socket.h"

#include <sys/socket.h>

#include <algorithm>
#include <charconv>
#include <random>
#include <sstream>

#include "loader/os/cpu_usage.h"
#include "loader/os/task_status.h"
#include "protocol/base/words.h"

namespace omx {
namespace {

constexpr std::string_view kPrefix = "omxsup/";

// The listener's pid alone proves nothing: its socket can outlive it, until a supervisor gets the same pid.
Result<ControlConnection> connect_by_name(const std::string& name, pid_t supervisor) {
    auto socket = OMX_VALUE(abstract_socket(name, connect));
    const auto peer = OMX_VALUE(peer_credentials(socket.get()));
    auto users = users_of(HomePid(supervisor));
    if (peer.pid != supervisor || !users || peer.uid != users->effective)
        return fail(fmt::format("its socket name {} is taken by process {} of user {}", name, peer.pid, peer.uid));
    return ControlConnection{std::move(socket), peer.uid};
}

}  // namespace

std::set<std::string> abstract_names(std::string_view prefix) {
    std::set<std::string> names;  // Each accepted connection repeats its listener's name.
    auto marker = fmt::format(" @{}", prefix);
    for (const auto& line : split(read_proc_file("/proc/net/unix")))
        if (auto at = line.find(marker); at != std::string::npos) names.insert(line.substr(at + 2));
    return names;
}

Result<UniqueFd> bind_control_socket() {
    auto name = fmt::format("{}{}", kPrefix, getpid());
    auto socket = abstract_socket(name, bind);
    if (socket || socket.error().code != EADDRINUSE) return socket;
    std::random_device random;
    return abstract_socket(fmt::format("{}-{}", name, std::uniform_int_distribution<uint64_t>()(random)), bind);
}

std::vector<ControlName> control_names() {
    std::vector<ControlName> names;
    for (const auto& text : abstract_names(kPrefix)) {
        ControlName name{.text = text};
        const char* end = text.data() + text.size();
        const char* next = std::from_chars(text.data() + kPrefix.size(), end, name.supervisor).ptr;
        if (name.supervisor > 0 && (next == end || *next == '-')) names.push_back(std::move(name));
    }
    return names;
}

std::vector<pid_t> find_supervisors() {
    std::set<pid_t> found;
    for (const auto& name : control_names()) found.insert(name.supervisor);
    return {found.begin(), found.end()};
}

Result<ControlConnection> connect_to_supervisor(pid_t supervisor, std::span<const ControlName> names) {
    auto usual = fmt::format("{}{}", kPrefix, supervisor);
    auto connection = connect_by_name(usual, supervisor);
    if (connection) return connection;
    const auto listed = names.empty() ? control_names() : std::vector<ControlName>();
    const auto prefix = usual + "-";
    for (const auto& name : names.empty() ? std::span(listed) : names) {
        if (name.supervisor != supervisor || !name.text.starts_with(prefix)) continue;
        if (auto other = connect_by_name(name.text, supervisor)) return other;
    }
    auto& error = connection.error();
    error.what = fmt::format("supervisor {} can't be asked: {}", supervisor, error.what);
    return connection;
}

std::optional<ProcessUsers> users_of(HomePid pid) {
    std::istringstream ids{std::string(TaskStatus(pid).field("Uid"))};
    ProcessUsers users;
    return ids >> users.real >> users.effective ? std::optional(users) : std::nullopt;
}

bool is_trusted_user(uid_t user) { return user == geteuid() || user == 0; }

bool may_speak_for(uid_t user, HomePid pid) {
    if (is_trusted_user(user)) return true;
    auto users = users_of(pid);
    return users && users->real == user && users->effective == user;
}

}  // namespace omx
