#include "supervisor/cli/service/node_drain.h"

#include <csignal>
#include <map>
#include <thread>

#include "protocol/base/clocks.h"
#include "protocol/base/pidfd.h"
#include "protocol/cluster/daemon_socket.h"
#include "supervisor/cli/service/drain_watch.h"
#include "supervisor/cli/service/link_traffic.h"

namespace omx {
namespace {

// A change that is ended half way would leave the node blocked or stopped, so these signals only set a flag.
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

uint16_t port_of_own_node() {
    auto nodes = nodes_of_cluster(own_daemon_socket_name());
    return nodes && !nodes->empty() ? Address::parse(nodes->front().address).value_or(Address()).port : 0;
}

// The second signal ends what is left. Without guests that is only the links of homes that do not answer.
Status end_drained_node(bool ends_guests) {
    constexpr std::chrono::seconds kLinksEnd{10};
    auto pid = daemon_pid(own_daemon_socket_name());
    if (!pid) return {};
    const auto process = open_pidfd(*pid);
    if (!send_signal(process.get(), SIGTERM)) return errno == ESRCH ? Status() : fail_errno("can't stop the node");
    if (ends_guests) send_signal(process.get(), SIGINT);
    while (!await_exit(process.get(), deadline_in(kLinksEnd)))
        if (auto status = command_node("status"); status && status->guests == 0) send_signal(process.get(), SIGINT);
    return {};
}

}  // namespace

Result<std::string> keeping_switches(const std::function<Result<std::string>(NodeDrain&)>& change) {
    auto before = OMX_VALUE(node_is_running() ? command_node("status") : NodeStatus());
    const Interruptions interruptions;
    NodeDrain drain(before);
    auto outcome = change(drain);
    drain.reopen();
    return outcome;
}

// Guests are children of workers, so no event tells when they have left.
Result<std::vector<GuestRow>> NodeDrain::await_guests(const OnProgress& on_progress) {
    constexpr unsigned kLooksPerReport = 20;
    auto port = port_of_own_node();
    DrainWatch watch;
    auto status = command_node("drain");
    is_draining_ = status.has_value();
    for (unsigned looks = 1; status && status->guests > 0; looks++) {
        if (Interruptions::has_come) return fail("its node is left as it is, because the command was interrupted");
        std::this_thread::sleep_for(std::chrono::milliseconds(50));
        status = command_node(looks % kLooksPerReport == 0 ? "guests" : "status");
        if (!status || status->rows.empty()) continue;
        if (watch.has_stalled(status->rows, bytes_through_port(port), monotonic_seconds())) return status->rows;
        // A caller that has gone is noticed by this write, so it is repeated.
        on_progress("waiting for guests to leave: " + guests_by_owner(status->rows));
    }
    // A node that has exited meanwhile has no guests.
    if (!status && node_is_running()) return std::unexpected(status.error());
    return std::vector<GuestRow>();
}

void NodeDrain::reopen() const {
    if (!node_is_running()) return;
    if (is_draining_) return void(command_node("nodrain"));
    const auto& modes = switches_.modes;
    const char* block = switches_.closure == Closure::blocked_by_user ? NodeCommand::kBlockAsUser : "block";
    std::ignore = command_node(modes.block ? block : "noblock");
    for (auto [verb, is_set] : {std::pair("stay", modes.stay), {"lstay", modes.lstay}, {"quiet", modes.quiet}})
        if (is_set) std::ignore = command_node(verb);
}

Status NodeDrain::stop_node(StuckGuests stuck, const OnProgress& on_progress,
                            const std::function<Status()>& before_stop) {
    auto left = OMX_VALUE(node_is_running() ? await_guests(on_progress) : std::vector<GuestRow>());
    if (!left.empty() && stuck == StuckGuests::keep)
        return std::unexpected(Error{fmt::format("its node keeps running for guests that do not leave: {}. Their home "
                                                 "may be asleep or short of memory; try again when it is back",
                                                 guests_by_owner(left)),
                                     kGuestsRemain});
    if (!left.empty()) on_progress("ending guests that do not leave: " + guests_by_owner(left));
    OMX_TRY(before_stop());
    // The next node gets what was set meanwhile too.
    if (std::exchange(is_draining_, false)) switches_ = command_node("status").value_or(switches_);
    return end_drained_node(!left.empty());
}

}  // namespace omx
