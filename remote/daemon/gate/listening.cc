#include "remote/daemon/gate/listening.h"

#include "loader/os/cpu_usage.h"
#include "protocol/cluster/daemon_socket.h"
#include "protocol/transport/hosts.h"
#include "protocol/transport/udp_address.h"
#include "remote/base/node_log.h"

namespace omx {

namespace {

bool udp_port_is_free(int listener) {
    const auto own = Endpoint::of(listener, getsockname);
    if (!own) return true;
    UniqueFd probe(socket(own->family(), SOCK_DGRAM | SOCK_CLOEXEC, 0));
    return probe.get() < 0 || bind(probe.get(), own->get(), own->bytes) == 0 || errno != EADDRINUSE;
}

}  // namespace

Address bound_address(int socket, Address wanted) {
    const auto at = Endpoint::of(socket, getsockname);
    if (wanted.is_unix || !at) return wanted;
    auto scope = wanted.host.substr(std::min(wanted.host.find('%'), wanted.host.size()));
    return {.host = at->host() + scope, .port = at->port()};
}

// The kernel closes a killed node's io_uring, and with it the listener, shortly after the process is gone. No event
// tells when.
Result<UniqueFd> listen_when_free(const Address& address) {
    constexpr int kAttempts = 10, kPauseUs = 100'000;
    for (int attempt = 1;; attempt++) {
        auto listener = listen_on(address);
        if (listener || listener.error().code != EADDRINUSE || attempt == kAttempts) return listener;
        usleep(kPauseUs);
    }
}

Result<Address> address_to_listen_on(const std::string& given, bool serves_network) {
    if (!given.empty()) return Address::parse(given);
    bool is_dual_stack = read_proc_file("/proc/sys/net/ipv6/bindv6only").starts_with('0');
    return Address{.host = !serves_network ? "127.0.0.1" : is_dual_stack ? "::" : "0.0.0.0", .port = kDefaultPort};
}

Result<UniqueFd> listen_on_free_port(Address& address, const KeyStore& store) {
    constexpr uint16_t kPorts = 200;
    auto usual = address.port = store.port().value_or(kDefaultPort);
    auto listener = listen_when_free(address);
    // It must not step aside for itself.
    if (connect_to_daemon(own_daemon_socket_name())) return listener;
    auto is_taken = [&] { return listener ? !udp_port_is_free(listener->get()) : listener.error().code == EADDRINUSE; };
    for (uint16_t port = kDefaultPort; is_taken(); port++) {
        if (port == kDefaultPort + kPorts)
            return fail(fmt::format("the ports from {} to {} are all taken; name another with --listen", kDefaultPort,
                                    port - 1));
        address.port = port;
        listener = listen_on(address);
    }
    if (!listener || address.port == usual) return listener;
    node_log(fmt::format("port {} is taken, so it uses port {}", usual, address.port));
    if (auto saved = store.save_port(address.port); !saved) node_log(saved.error().what);
    return listener;
}

}  // namespace omx
