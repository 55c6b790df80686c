#include "protocol/cluster/greeted_channel.h"

namespace omx {

void GreetedChannel::connect(const std::string& daemon, State state) {
    if (channel_) return;
    auto socket = connect_to_daemon(daemon);
    if (!socket) return;
    auto on_message = [this](const DaemonMessage& message) {
        if (!std::holds_alternative<DaemonGreeting>(message.body)) return on_message_(message);
        state_ = State::current;
        on_change_();
    };
    auto on_end = [this, name = std::string(daemon)] {
        bool was_refused = state_ == State::greeting;
        close();
        if (was_refused) connect(name, State::older);
        on_change_();
    };
    channel_.emplace(std::move(*socket), loop_, on_message, on_end);
    state_ = state;
    if (state == State::greeting) send({DaemonGreeting{}});
}

}  // namespace omx
