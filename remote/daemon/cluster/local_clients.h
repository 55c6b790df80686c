// The supervisors and commands that are connected to the daemon's local socket.
#pragma once
#include <map>

#include "policy/cluster/process_history.h"
#include "protocol/cluster/daemon_socket.h"
#include "protocol/event/watched_fd.h"
#include "remote/daemon/cluster/client_rights.h"

namespace omx {

class LocalClients {
public:
    using OnMessage = std::function<void(ClientId, const DaemonMessage&)>;
    using OnEnd = std::function<void(ClientId)>;
    LocalClients(Loop& loop, OnMessage on_message, OnEnd on_end)
        : loop_(loop), on_message_(std::move(on_message)), on_end_(std::move(on_end)) {}
    ~LocalClients() { stop_listening(); }

    // In place of any former name.
    Status listen(const std::string& name);
    [[nodiscard]] uid_t user_of(ClientId client) const { return users_.at(client); }
    // Sends nothing to a client that has gone.
    void send(ClientId, const DaemonMessage&);

private:
    void on_connection();
    void stop_listening();

    Loop& loop_;
    OnMessage on_message_;
    OnEnd on_end_;
    WatchedFd listener_{loop_};
    std::string name_;
    bool is_shared_ = false;  // By all users of the machine.
    std::map<ClientId, DaemonChannel> clients_;
    std::map<ClientId, uid_t> users_;
    ClientRights rights_{geteuid(), owner_of_process};
    ClientId last_ = 0;
};

}  // namespace omx
