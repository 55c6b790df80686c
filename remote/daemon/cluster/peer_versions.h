// Learns which release each other node runs. It owns the answers, and does no I/O.
#pragma once
#include <map>

#include "policy/cluster/membership.h"
#include "protocol/cluster/daemon_messages.h"

namespace omx {

class PeerVersions {
public:
    PeerVersions(const std::string& own, const Membership& membership, SendDatagram send)
        : own_(own.substr(0, kMaxVersionBytes)), membership_(membership), send_(std::move(send)) {}

    // After the membership has seen the datagram. Times are seconds.
    void receive(const Datagram&, const UdpAddress& from, double now);
    // This node comes first, without an address.
    [[nodiscard]] VersionList list() const;

private:
    struct Entry {
        std::string version;
        double next_question = Peer::kNever, pause_s = 1;
    };

    std::string own_;
    const Membership& membership_;
    SendDatagram send_;
    std::map<NodeId, Entry> entries_;  // A daemon that restarts has a new id.
};

}  // namespace omx
