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
    const auto holder = peer_credentials(socket.get()).value_or(ucred{});
    if (holder.pid == 0 || holder.pid == getpid() || !may_speak_for(holder.uid, pid)) return {};
    return socket;
}

}  // namespace

Result<UniqueFd> lock_handover(HomePid pid) {
    auto lock = abstract_listener(lock_name(pid));
    if (!lock && connect_to_holder(pid)) return fail(kChangesSupervisor);
    if (!lock) lock = abstract_listener(lock_name(pid));  // It may have been released just now.
    return std::move(lock).value_or(UniqueFd());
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
