#include "protocol/cluster/daemon_client.h"

namespace omx {

bool DaemonClient::connect(const std::string& daemon) {
    if (channel_) return false;
    auto socket = connect_to_daemon(daemon.empty() ? daemon_socket_name() : daemon);
    if (!socket) return false;
    channel_.emplace(std::move(*socket), loop_, on_message_, [this] {
        close();
        on_end_();
    });
    return true;
}

}  // namespace omx
