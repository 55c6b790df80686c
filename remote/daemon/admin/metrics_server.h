// Answers GET /metrics from the daemon's event loop, and never waits for a client. It owns their connections.
#pragma once
#include <deque>

#include "protocol/transport/link.h"

namespace omx {

class MetricsServer {
public:
    static constexpr size_t kMaxClients = 16, kMaxRequestBytes = 8 << 10;
    static constexpr double kFreshS = 0.5;

    MetricsServer(Loop&, UniqueFd listener, std::function<std::string()> render);
    ~MetricsServer();
    MetricsServer(const MetricsServer&) = delete;
    MetricsServer& operator=(const MetricsServer&) = delete;

private:
    struct Client {
        UniqueFd socket;
        std::string request;
    };
    void on_connection();
    void on_readable(int socket);
    std::string response_to(std::string_view request);
    void close(int socket);

    Loop& loop_;
    UniqueFd listener_;
    std::function<std::string()> render_;
    std::deque<Client> clients_;  // The oldest first.
    std::string page_;
    double stale_from_ = 0;
};

}  // namespace omx
