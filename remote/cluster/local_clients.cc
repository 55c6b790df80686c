#include "remote/cluster/local_clients.h"

#include <sys/resource.h>

namespace omx {

LocalClients::~LocalClients() {
    if (!listener_) return;
    loop_.unwatch_readable(listener_.get());
    if (auto name = daemon_socket_name(); !name.starts_with('@')) unlink(name.c_str());
}

Status LocalClients::listen() {
    auto listener = listen_as_daemon();
    if (!listener) return std::unexpected(listener.error());
    listener_ = std::move(*listener);
    loop_.watch_readable(listener_.get(), [this] { on_connection(); });
    return {};
}

void LocalClients::send(ClientId id, const DaemonMessage& message) {
    if (auto client = clients_.find(id); client != clients_.end()) client->second.send(message);
}

void LocalClients::on_connection() {
    auto socket = accept_daemon_client(listener_.get());
    // Half of the descriptors stay free for guests. A supervisor that is turned away tries again.
    rlimit files{};
    if (!socket || getrlimit(RLIMIT_NOFILE, &files) < 0 || clients_.size() >= files.rlim_cur / 2) return;
    auto id = ++last_;
    auto on_message = [this, id](const DaemonMessage& message) { on_message_(id, message); };
    auto on_end = [this, id] {
        on_end_(id);
        clients_.erase(id);
    };
    clients_.try_emplace(id, std::move(socket), loop_, on_message, on_end);
}

}  // namespace omx
