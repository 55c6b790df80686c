// A connection to the daemon that finds out whether the daemon knows the messages of task_messages.h.
#pragma once
#include "protocol/cluster/daemon_socket.h"

namespace omx {

class GreetedChannel {
public:
    enum class State : uint8_t { closed, greeting, current, older };

    // `on_change` follows the daemon's greeting and the end of the connection.
    GreetedChannel(Loop& loop, DaemonChannel::OnMessage on_message, Loop::Handler on_change)
        : loop_(loop), on_message_(std::move(on_message)), on_change_(std::move(on_change)) {}

    // It does nothing unless the channel is closed.
    void connect(const std::string& daemon) { connect(daemon, State::greeting); }
    void close() { channel_.reset(), state_ = State::closed; }
    // The message is dropped while the channel is closed.
    void send(const DaemonMessage& message) {
        if (channel_) channel_->send(message);
    }
    [[nodiscard]] State state() const { return state_; }

private:
    void connect(const std::string& daemon, State);

    Loop& loop_;
    DaemonChannel::OnMessage on_message_;
    Loop::Handler on_change_;
    std::optional<DaemonChannel> channel_;
    State state_ = State::closed;
};

}  // namespace omx
