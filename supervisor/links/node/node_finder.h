// Finds the node of an encrypted link again when that has got another address. While the link is stalled, it asks this
// machine's daemon where the node's key was last heard from.
#pragma once
#include <optional>

#include "protocol/cluster/daemon_socket.h"
#include "protocol/event/alarm.h"
#include "protocol/transport/hosts.h"

namespace omx {

class NodeFinder {
public:
    struct Hooks {
        std::function<bool()> is_broken;
        // The address differs from the one that the link has had last.
        std::function<void(const Endpoint&)> on_found;
    };
    NodeFinder(Loop& loop, const Link& link, Hooks hooks)
        : loop_(loop), link_(link), hooks_(std::move(hooks)), next_look_(loop, [this] { look(); }) {}

    // The link is connected.
    void start();
    // Whether it could learn of a new address.
    [[nodiscard]] bool can_look() const { return link_.key() && connect_to_daemon(daemon_socket_name()); }

private:
    void look();
    void on_answer(const DaemonMessage&);

    Loop& loop_;
    const Link& link_;
    Hooks hooks_;
    std::string address_;
    std::optional<DaemonChannel> question_;
    Alarm next_look_;
};

}  // namespace omx
