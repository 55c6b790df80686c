#include "remote/daemon/cluster/local_clients.h"

#include <sys/resource.h>

#include <ranges>

#include "protocol/cluster/system_service.h"

namespace omx {

void LocalClients::stop_listening() {
    if (!listener_) return;
    listener_.reset();
    if (!name_.starts_with('@')) unlink(name_.c_str());
}

Status LocalClients::listen(const std::string& name) {
    auto listener = OMX_VALUE(listen_as_daemon(name));
    stop_listening();
    name_ = name;
    is_shared_ = is_system_service();
    listener_.watch(std::move(listener), [this] { on_connection(); });
    return {};
}

void LocalClients::send(ClientId id, const DaemonMessage& message) {
    auto client = clients_.find(id);
    if (client == clients_.end()) return;
    if (const auto* proposal = std::get_if<Proposal>(&message.body))
        rights_.note_proposal(users_.at(id), proposal->move);
    client->second.send(message);
}

void LocalClients::on_connection() {
    auto socket = accept_daemon_client(listener_.get(), is_shared_);
    // Half of the descriptors stay free for guests. A supervisor that is turned away tries again.
    rlimit files{};
    if (!socket || getrlimit(RLIMIT_NOFILE, &files) < 0 || clients_.size() >= files.rlim_cur / 2) return;
    auto user = peer_uid(socket.get());
    if (!user || (is_shared_ &&
                  std::cmp_greater_equal(std::ranges::count(users_ | std::views::values, *user), files.rlim_cur / 8)))
        return;
    auto id = ++last_;
    users_[id] = *user;
    auto on_message = [this, id, user = *user](const DaemonMessage& message) {
        on_message_(id, rights_.restricted(user, message));
    };
    auto on_end = [this, id] {
        on_end_(id);
        users_.erase(id);
        clients_.erase(id);
    };
    clients_.try_emplace(id, std::move(socket), loop_, on_message, on_end);
}

}  // namespace omx
