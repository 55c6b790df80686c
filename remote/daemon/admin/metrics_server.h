// Answers GET /metrics from the daemon's event loop, and never waits for a client. It owns their connections.
#pragma once

#include "protocol/transport/link.h"
#include "remote/daemon/gate/waiting_connections.h"

namespace omx {

class MetricsServer {
public:
    static constexpr size_t kMaxClients = 16, kMaxRequestBytes = 8 << 10;
    static constexpr double kFreshS = 0.5;

    MetricsServer(Loop&, UniqueFd listener, std::function<std::string()> render);

private:
    struct Client {
        UniqueFd socket;
        std::string request;
    };
    void on_connection();
    void on_readable(int socket, Client&);
    std::string response_to(std::string_view request);

    WatchedFd listener_;
    std::function<std::string()> render_;
    WaitingConnections<Client> clients_;
    std::string page_;
    double stale_from_ = 0;
};

}  // namespace omx
