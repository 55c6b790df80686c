// A supervisor's connection to the daemon, which may come and go.
#pragma once
#include "protocol/cluster/daemon_socket.h"

namespace omx {

class DaemonClient {
public:
    // `on_end` is called when the daemon has closed the connection.
    explicit DaemonClient(
        Loop& loop, DaemonChannel::OnMessage on_message = [](const DaemonMessage&) {}, Loop::Handler on_end = [] {})
        : loop_(loop), on_message_(std::move(on_message)), on_end_(std::move(on_end)) {}

    // True if it has made a new connection. An empty name means this user's daemon.
    bool connect(const std::string& daemon);
    void close() { channel_.reset(); }
    // Without a connection the message is dropped.
    void send(const DaemonMessage& message) {
        if (channel_) channel_->send(message);
    }
    [[nodiscard]] bool is_connected() const { return channel_.has_value(); }

private:
    Loop& loop_;
    DaemonChannel::OnMessage on_message_;
    Loop::Handler on_end_;
    std::optional<DaemonChannel> channel_;
};

}  // namespace omx
