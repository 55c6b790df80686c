#include "remote/daemon/admin/metrics_server.h"

#include <sys/socket.h>

#include "protocol/base/clocks.h"

namespace omx {

MetricsServer::MetricsServer(Loop& loop, UniqueFd listener, std::function<std::string()> render)
    : listener_(loop),
      render_(std::move(render)),
      clients_(loop, kMaxClients, WaitingConnections<Client>::kForEver,
               std::bind_front(&MetricsServer::on_readable, this)) {
    listener_.watch(std::move(listener), [this] { on_connection(); });
}

void MetricsServer::on_connection() {
    UniqueFd socket(accept4(listener_.get(), nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK));
    if (const int fd = socket.get(); socket) clients_.add(fd, {std::move(socket)});
}

void MetricsServer::on_readable(int socket, Client& client) {
    auto& request = client.request;
    std::array<char, kMaxRequestBytes> piece;
    auto bytes = read(socket, piece.data(), piece.size() - request.size());
    if (bytes < 0 && errno == EAGAIN) return;
    if (bytes <= 0) return void(clients_.take(socket));
    request.append(piece.data(), static_cast<size_t>(bytes));
    if (!request.contains("\n\r\n") && !request.contains("\n\n")) return;
    // The page is far smaller than an empty socket's buffer.
    auto response = response_to(request);
    send(socket, response.data(), response.size(), MSG_NOSIGNAL);
    clients_.take(socket);
}

std::string MetricsServer::response_to(std::string_view request) {
    bool is_known = request.starts_with("GET /metrics ") || request.starts_with("GET /metrics?");
    if (is_known && monotonic_seconds() >= stale_from_) {
        page_ = render_();
        stale_from_ = monotonic_seconds() + kFreshS;
    }
    std::string body = is_known ? page_ : "Only GET /metrics is served.\n";
    return fmt::format(
        "HTTP/1.1 {}\r\nContent-Type: text/plain; version=0.0.4; charset=utf-8\r\nContent-Length: {}\r\nConnection: "
        "close\r\n\r\n{}",
        is_known ? "200 OK" : "404 Not Found", body.size(), body);
}

}  // namespace omx
