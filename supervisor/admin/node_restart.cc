#include "supervisor/admin/node_restart.h"

#include <csignal>
#include <map>
#include <thread>

#include "protocol/base/text.h"
#include "protocol/cluster/daemon_socket.h"
#include "supervisor/admin/replaced_node.h"
#include "supervisor/admin/spawn.h"

namespace omx {
namespace {

// A restart that is ended half way would leave the node blocked or stopped, so these signals only set a flag.
class Interruptions {
public:
    Interruptions() {
        has_come = 0;
        struct sigaction noting{};
        noting.sa_handler = [](int) { has_come = 1; };
        noting.sa_flags = SA_RESTART;
        for (auto& [signal, former] : actions_) sigaction(signal, &noting, &former);
    }
    Interruptions(const Interruptions&) = delete;
    Interruptions& operator=(const Interruptions&) = delete;
    ~Interruptions() {
        for (auto& [signal, former] : actions_) sigaction(signal, &former, nullptr);
    }

    static inline volatile std::sig_atomic_t has_come = 0;

private:
    std::map<int, struct sigaction> actions_{{SIGINT, {}}, {SIGTERM, {}}, {SIGHUP, {}}, {SIGPIPE, {}}};
};

// In another process, because a system service reads its settings under its own account.
Status check_new_node(ServiceKind kind, Words words) {
    constexpr std::string_view kMark = "omxsup: ";
    if (kind == ServiceKind::system) words.emplace_back("--system");
    words.insert(words.begin(), {"/proc/self/exe", std::string(kCheckNodeArgument)});
    auto [has_succeeded, output] = outcome_of(std::move(words));
    if (has_succeeded) return {};
    output.erase(0, output.starts_with(kMark) ? kMark.size() : 0);
    return fail("its node is left as it is, because a new one could not start: " +
                printable(output.substr(0, output.find('\n'))));
}

// A stop alone would give up the guests of a home that sleeps. Guests are children of workers, so no event tells.
Status drain_node(const OnProgress& on_progress) {
    constexpr unsigned kLooksPerReport = 60;
    auto status = command_node("expel");
    for (unsigned looks = 0; status && status->guests > 0; looks++) {
        if (Interruptions::has_come) return fail("its node is left as it is, because the restart was interrupted");
        if (looks % kLooksPerReport == 0) on_progress(fmt::format("waiting for guests to leave: {}", status->guests));
        std::this_thread::sleep_for(std::chrono::milliseconds(50));
        status = command_node("status");
    }
    return status ? Status() : std::unexpected(status.error());
}

void set_node_switches(NodeModes modes) {
    std::ignore = command_node(modes.block ? "block" : "noblock");
    for (auto [verb, is_set] : {std::pair("stay", modes.stay), {"lstay", modes.lstay}, {"quiet", modes.quiet}})
        if (is_set) std::ignore = command_node(verb);
}

Result<std::string> replace_node(ServiceKind kind, const Words& options, const OnProgress& on_progress) {
    if (node_is_running()) OMX_TRY(drain_node(on_progress));
    ReplacedNode former(kind);
    auto stopped = stop_node_service(kind);
    auto runs = stopped ? start_node_service(kind, options) : std::unexpected(stopped.error());
    if (runs) return runs;
    auto restored = former.restore();
    if (restored) return fail(runs.error().what + "; its former node is restored");
    return fail(
        fmt::format("{}; its former node can't be restored either: {}", runs.error().what, restored.error().what));
}

}  // namespace

Result<std::string> restart_node_service(ServiceKind kind, const OnProgress& on_progress) {
    auto options = present_node_options(kind);
    OMX_TRY(check_new_node(kind, options));
    auto before = node_is_running() ? command_node("status") : NodeStatus();
    if (!before) return std::unexpected(before.error());
    const Interruptions interruptions;
    auto runs = replace_node(kind, options, on_progress);
    if (node_is_running()) set_node_switches(before->modes);
    return runs;
}

}  // namespace omx
