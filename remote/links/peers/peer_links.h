// Opens a worker's links to workers on other nodes (docs/internals/security.md, "Links between nodes"). It owns the
// connections that have not yet proved their ticket, and must outlive the links.
#pragma once
#include <list>
#include <map>

#include "protocol/event/alarm.h"
#include "protocol/security/peer_ticket.h"
#include "protocol/security/tls_channel.h"
#include "remote/links/peers/peer_link.h"

namespace omx {

class PeerLinks {
public:
    // The bound on the connections that the daemon is making, and on the unproved ones.
    static constexpr size_t kMostPending = 64;

    // `side_door` is -1 if there is no daemon.
    PeerLinks(Loop&, int side_door, Features);
    ~PeerLinks();
    PeerLinks(const PeerLinks&) = delete;
    PeerLinks& operator=(const PeerLinks&) = delete;

    std::unique_ptr<PeerLink> connect(const PeerAddress&, const PeerTicket&, PeerLink::Handlers);
    std::unique_ptr<PeerLink> accept(const PeerTicket&, PeerLink::Handlers);
    // Turns away whoever comes with this ticket, so that it need not wait for its timeout.
    void decline(uint64_t ticket);

    // The daemon's answer to `connect`. The socket is invalid if the node cannot be reached.
    void on_dialed(UniqueFd, uint64_t ticket);
    // A connection from anybody who knows the session's token.
    void on_incoming(UniqueFd, uint64_t ticket);

private:
    using Clock = std::chrono::steady_clock;
    class End;
    struct Attempt {
        uint64_t ticket = 0;
        Clock::time_point deadline;
        UniqueFd socket;  // Until the ticket is known, and then the channel has it.
        std::unique_ptr<TlsChannel> channel;
    };
    struct Dial {
        PeerAddress peer;
        Clock::time_point deadline;
    };
    using Place = std::list<Attempt>::iterator;

    Status ask_daemon(const PeerAddress&, uint64_t ticket);
    End* waiting_end(uint64_t ticket);
    void add_attempt(UniqueFd, uint64_t ticket);
    void begin_handshake(Place, const End&);
    void shake_hands(Place);
    Place drop(Place);
    void set_timer();
    void on_timer();

    Loop& loop_;
    int side_door_;
    Features features_;
    std::vector<End*> opening_;
    std::list<Attempt> attempts_;
    std::map<uint64_t, Dial> dials_;
    std::map<PeerAddress, Clock::time_point> unreachable_until_;
    std::deque<uint64_t> declined_;
    Alarm timer_{loop_, [this] { on_timer(); }};
};

}  // namespace omx
