// A UDP socket for the datagrams between daemons.
#pragma once
#include "protocol/cluster/datagram.h"
#include "protocol/event/watched_fd.h"

namespace omx {

class GossipSeal;

class GossipSocket {
public:
    using Handler = std::function<void(const Datagram&, const UdpAddress& from)>;
    // With `own_user_only` it drops every datagram that is not from a socket of our user on this machine.
    GossipSocket(Loop& loop, bool own_user_only, Handler handler)
        : own_user_only_(own_user_only), handler_(std::move(handler)), socket_(loop) {}

    // Several sockets can be bound to one multicast address.
    Status bind(const Endpoint&);
    // From now on only members' datagrams count, whichever user or machine they come from.
    void use_seal(GossipSeal& seal) { seal_ = &seal; }
    void send_bytes(const UdpAddress&, View) const;
    // Never waits. A datagram that cannot be sent is lost like any other.
    void send(const UdpAddress&, const Datagram&) const;
    // What it takes to sign and verify a datagram and its answer, on two machines like this one.
    [[nodiscard]] float signing_time() const;
    [[nodiscard]] int fd() const { return socket_.get(); }

private:
    void on_readable();
    std::optional<Datagram> open(View, const UdpAddress& from);

    bool own_user_only_;
    Handler handler_;
    WatchedFd socket_;
    int family_ = AF_INET;
    bool is_multicast_ = false;
    GossipSeal* seal_ = nullptr;
    double verifying_s_ = 0;  // Of the fastest datagrams lately.
};

}  // namespace omx
