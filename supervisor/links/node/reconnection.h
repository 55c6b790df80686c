// Connecting anew to a node when a link's connection has ended, without waiting for it (docs/internals/rejoin.md).
#pragma once
#include <chrono>
#include <functional>

#include "protocol/event/alarm.h"
#include "protocol/transport/hosts.h"
#include "protocol/transport/link.h"
#include "protocol/base/unique_fd.h"
#include <sys/socket.h>

namespace omx {

class TlsChannel;

class Reconnection {
public:
    // The link can go on over this connection, whose other end has received so many of its frames.
    using Joined = std::function<void(std::unique_ptr<Channel>, uint64_t frames_there)>;
    // It can't: nobody is there to go on with, or the time is over.
    using GivenUp = std::function<void()>;
    // Whether to go on after a refusal that may come from another machine, which has got the node's address.
    using KeepsLooking = std::function<bool()>;
    // The link is still connected to the node.
    Reconnection(Loop&, const Link&, std::string node, const SessionToken&, unsigned patience_s, Joined, GivenUp, KeepsLooking);
    ~Reconnection() { drop_attempt(); }

    // Tries at once, and then again and again for so long. The link still has the connection that has ended.
    void begin(const Link&, std::chrono::seconds patience);
    // The node may be there now. Attempts alternate between this and the address that has worked last.
    void also_try(const Endpoint& other) { other_ = other; }
    // At the last attempt nothing listened, or the job was not known.
    bool was_refused() const { return refused_since_.has_value(); }
    // Until it gives up, if the attempts go on as they do.
    std::chrono::seconds time_left() const;

private:
    using Clock = std::chrono::steady_clock;
    void try_to_connect();
    void try_again_in(std::chrono::nanoseconds);
    void discount_sleep();
    void on_connected();
    void on_handshake(TlsChannel&);
    void on_refusal(const std::string& reason);
    void on_answer();
    int attempt_fd() const { return channel_ ? channel_->fd() : socket_.get(); }
    void failed(int code);
    bool is_refusal_final();
    Clock::time_point deadline() const;
    void give_up();
    void drop_attempt();

    Loop& loop_;
    std::string node_;
    SessionToken token_;
    std::optional<LinkKey> key_;
    unsigned patience_s_;
    Joined joined_;
    GivenUp given_up_;
    KeepsLooking keeps_looking_;
    Endpoint peer_{};
    std::optional<Endpoint> other_;
    uint64_t frames_here_ = 0;
    bool trying_ = false;
    std::optional<Clock::time_point> refused_since_;        // Each attempt since then has been refused.
    bool limits_search_ = false;                            // Refusals that last show that the node is dead.
    bool has_kept_address_ = false;                         // The node has closed the link, and each attempt was answered since.
    std::chrono::milliseconds pause_{};
    Clock::time_point until_{}, due_{};
    UniqueFd socket_;                                       // of the attempt under way, until it is connected
    std::unique_ptr<Channel> channel_;                      // from then on
    Bytes answer_;
    Alarm next_{loop_, [this] { try_to_connect(); }};
};

// Says when an address of this machine goes away: what was connected from there is dead, but for all that TCP knows its
// peer is only slow.
class AddressWatch {
public:
    AddressWatch(Loop&, std::function<void()> on_change);
    ~AddressWatch();

private:
    Loop& loop_;
    UniqueFd news_;
};
// Whether this machine still has the address that the socket speaks from. True for sockets without one.
bool has_its_address(int socket);

}  // namespace omx
