#include "supervisor/links/control/handover_lock.h"

#include <poll.h>

#include <charconv>

#include "supervisor/links/control/control_socket.h"

namespace omx {
namespace {

constexpr std::string_view kLockPrefix = "omxsup-handover/";

std::string lock_name(HomePid pid) { return fmt::format("{}{}", kLockPrefix, pid.value); }

// A holder without a pid is in another PID namespace, and means another process.
UniqueFd connect_to_holder(HomePid pid) {
    auto socket = abstract_socket(lock_name(pid), connect).value_or(UniqueFd());
    ucred holder{};
    socklen_t size = sizeof holder;
    if (!socket || getsockopt(socket.get(), SOL_SOCKET, SO_PEERCRED, &holder, &size) < 0) return {};
    if (holder.pid == 0 || holder.pid == getpid() || !may_speak_for(holder.uid, pid)) return {};
    return socket;
}

}  // namespace

Result<UniqueFd> lock_handover(HomePid pid) {
    auto lock = abstract_socket(lock_name(pid), bind);
    if (!lock && connect_to_holder(pid)) return fail(kChangesSupervisor);
    if (!lock) lock = abstract_socket(lock_name(pid), bind);  // It may have been released just now.
    if (!lock || listen(lock->get(), SOMAXCONN) < 0) return UniqueFd();
    return lock;
}

bool await_handover(HomePid pid, std::chrono::steady_clock::time_point deadline) {
    auto holder = connect_to_holder(pid);
    auto left = std::chrono::ceil<std::chrono::milliseconds>(deadline - std::chrono::steady_clock::now()).count();
    pollfd released{holder.get(), POLLIN, 0};
    if (holder && left > 0) poll(&released, 1, static_cast<int>(left));
    return holder.valid();
}

std::vector<HomePid> processes_in_handover() {
    std::vector<HomePid> all;
    for (const auto& name : abstract_names(kLockPrefix))
        std::from_chars(name.data() + kLockPrefix.size(), name.data() + name.size(), all.emplace_back().value);
    return all;
}

}  // namespace omx
