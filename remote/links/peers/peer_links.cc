#include "remote/links/peers/peer_links.h"

#include <sys/socket.h>

#include "protocol/base/present.h"
#include "protocol/transport/tunnel_address.h"
#include "remote/base/debug.h"
#include "remote/links/peers/dialer.h"

namespace omx {
namespace {

constexpr std::chrono::seconds kConnectTime{5}, kAcceptTime{30}, kUnreachableTime{60};
// A frozen process may be waiting for the link, so it is given up much sooner than the one to home.
constexpr unsigned kPeerPatienceSeconds = 30;

}  // namespace

class PeerLinks::End final : public PeerLink {
public:
    End(PeerLinks& owner, const PeerTicket& ticket, TlsSide side, Handlers handlers)
        : owner_(owner), ticket_(ticket), side_(side), handlers_(std::make_shared<Handlers>(std::move(handlers))) {
        owner_.opening_.push_back(this);
        fail_in(side == TlsSide::client ? kConnectTime : kAcceptTime, {"the other node does not answer", ETIMEDOUT});
    }
    ~End() override { stop(); }
    End(const End&) = delete;
    End& operator=(const End&) = delete;

    Link* link() override { return is_open_ ? link_.get() : nullptr; }
    [[nodiscard]] const PeerTicket& ticket() const { return ticket_; }
    [[nodiscard]] TlsSide side() const { return side_; }
    [[nodiscard]] bool waits_for(uint64_t ticket) const { return !link_ && ticket_.id == ticket; }
    [[nodiscard]] Clock::time_point deadline() const { return deadline_; }

    void fail_in(Clock::duration time, Error why) {
        deadline_ = Clock::now() + time;
        failure_ = std::move(why);
        owner_.set_timer();
    }
    void time_out() { end(Error(failure_)); }

    // The server answers the client's greeting, so the client never uses a link that the server has not taken.
    void take(std::unique_ptr<Channel> channel) {
        link_ = std::make_unique<Link>(std::move(channel), owner_.loop_);
        owner_.loop_.watch_readable(link_->fd(), [this] { on_readable(); });
        if (side_ == TlsSide::client) greet();
    }

private:
    void on_readable() {
        auto handlers = handlers_;  // It is the last reference if a handler has destroyed this end.
        do {
            auto frame = link_->receive();
            if (!frame) return end(frame.error());
            if (!*frame) return;
            if (is_open_)
                handlers->on_frame(present(*frame));
            else if (open(present(*frame)))
                handlers->on_open();
            else
                return end({"the other node began with a wrong frame", EPROTO});
        } while (handlers.use_count() > 1 && link_->has_buffered_frame());
    }

    bool open(const Frame& greeting) {
        if (greeting.type != FrameType::join_peer) return false;
        if (side_ == TlsSide::server) greet();
        Features common{owner_.features_.bits & static_cast<uint32_t>(greeting.id)};
        if (common.has(Feature::compression)) link_->allow_compression();
        std::erase(owner_.opening_, this);
        return is_open_ = true;
    }

    void greet() { link_->send(FrameType::join_peer, owner_.features_.bits, View()); }

    void end(const Error& why) {
        OMX_DEBUG("a peer link has ended: {}", why.what);
        stop();
        if (link_) shutdown(link_->fd(), SHUT_RDWR);
        std::shared_ptr(handlers_)->on_end(why);
    }

    void stop() {
        if (std::erase(owner_.opening_, this)) owner_.decline(ticket_.id);
        if (link_) owner_.loop_.unwatch_readable(link_->fd());
    }

    PeerLinks& owner_;
    PeerTicket ticket_;
    TlsSide side_;
    std::shared_ptr<Handlers> handlers_;
    std::unique_ptr<Link> link_;
    bool is_open_ = false;
    Clock::time_point deadline_;
    Error failure_;
};

// The timer is made now, because it must also ring when descriptors have run out.
PeerLinks::PeerLinks(Loop& loop, int side_door, Features features)
    : loop_(loop), side_door_(side_door), features_(features) {
    timer_.ring_in({});
}

PeerLinks::~PeerLinks() {
    while (!attempts_.empty()) drop(attempts_.begin());
}

std::unique_ptr<PeerLink> PeerLinks::connect(const PeerAddress& peer, const PeerTicket& ticket,
                                             PeerLink::Handlers handlers) {
    auto end = std::make_unique<End>(*this, ticket, TlsSide::client, std::move(handlers));
    if (auto asked = ask_daemon(peer, ticket.id); !asked) end->fail_in({}, asked.error());
    return end;
}

Status PeerLinks::ask_daemon(const PeerAddress& peer, uint64_t ticket) {
    auto now = Clock::now();
    std::erase_if(dials_, [now](const auto& each) { return each.second.deadline < now; });
    std::erase_if(unreachable_until_, [now](const auto& each) { return each.second < now; });
    if (peer.node.empty() || is_tunnel_address(peer.node)) return fail("only home can reach the other node");
    if (unreachable_until_.contains(peer)) return fail("the other node was unreachable a moment ago");
    if (dials_.size() >= kMostPending || dials_.contains(ticket)) return fail("too many connections are being made");
    OMX_TRY(send_dial_request(side_door_, {ticket, peer}));
    dials_[ticket] = {peer, now + kConnectTime};
    return {};
}

std::unique_ptr<PeerLink> PeerLinks::accept(const PeerTicket& ticket, PeerLink::Handlers handlers) {
    auto end = std::make_unique<End>(*this, ticket, TlsSide::server, std::move(handlers));
    for (auto at = attempts_.begin(); at != attempts_.end(); ++at)
        if (at->ticket == ticket.id && at->socket) begin_handshake(at, *end);
    return end;
}

void PeerLinks::decline(uint64_t ticket) {
    for (auto at = attempts_.begin(); at != attempts_.end();) at = at->ticket == ticket ? drop(at) : std::next(at);
    declined_.push_back(ticket);
    if (declined_.size() > kMostPending) declined_.pop_front();
}

void PeerLinks::on_dialed(UniqueFd socket, uint64_t ticket) {
    if (auto dial = dials_.extract(ticket); dial && !socket)
        unreachable_until_[dial.mapped().peer] = Clock::now() + kUnreachableTime;
    auto* end = waiting_end(ticket);
    if (!end) return;
    if (!socket) return end->fail_in({}, {"the other node cannot be reached", EHOSTUNREACH});
    add_attempt(std::move(socket), ticket);
}

void PeerLinks::on_incoming(UniqueFd socket, uint64_t ticket) {
    const auto* end = waiting_end(ticket);
    if (end ? end->side() == TlsSide::server : !std::ranges::count(declined_, ticket))
        add_attempt(std::move(socket), ticket);
}

PeerLinks::End* PeerLinks::waiting_end(uint64_t ticket) {
    auto found = std::ranges::find_if(opening_, [ticket](const End* end) { return end->waits_for(ticket); });
    return found == opening_.end() ? nullptr : *found;
}

// Home tells the two nodes over different links, so a connection may come before its ticket.
void PeerLinks::add_attempt(UniqueFd socket, uint64_t ticket) {
    if (attempts_.size() >= kMostPending) drop(attempts_.begin());
    auto place = attempts_.insert(attempts_.end(), {ticket, Clock::now() + kConnectTime, std::move(socket), nullptr});
    set_timer();
    if (const auto* end = waiting_end(ticket)) begin_handshake(place, *end);
}

void PeerLinks::begin_handshake(Place place, const End& end) {
    auto channel = TlsChannel::with_secret(std::move(place->socket), {.secret = end.ticket().secret}, end.side(),
                                           place->ticket, kPeerPatienceSeconds);
    if (!channel) return;
    place->channel = std::move(*channel);
    loop_.watch_readable(place->channel->fd(), [this, place] { shake_hands(place); });
    if (end.side() == TlsSide::client) shake_hands(place);
}

// A failed handshake does not use up the server's ticket, because a stranger may have made it.
void PeerLinks::shake_hands(Place place) {
    auto done = place->channel->shake_hands();
    if (done && !*done) return;
    auto* end = waiting_end(place->ticket);
    auto channel = std::move(place->channel);
    loop_.unwatch_readable(channel->fd());
    drop(place);
    if (!end) return;
    if (done) {
        decline(end->ticket().id);
        end->take(std::move(channel));
    } else if (end->side() == TlsSide::client) {
        end->fail_in({}, done.error());
    }
}

PeerLinks::Place PeerLinks::drop(Place place) {
    if (place->channel) loop_.unwatch_readable(place->channel->fd());
    return attempts_.erase(place);
}

void PeerLinks::set_timer() {
    auto next = attempts_.empty() ? Clock::time_point::max() : attempts_.front().deadline;
    for (const auto* end : opening_) next = std::min(next, end->deadline());
    if (next != Clock::time_point::max()) timer_.ring_in(next - Clock::now());
}

// Only one end in a turn, because its handler may destroy others.
void PeerLinks::on_timer() {
    auto now = Clock::now();
    while (!attempts_.empty() && attempts_.front().deadline <= now) drop(attempts_.begin());
    auto late = std::ranges::find_if(opening_, [now](const End* end) { return end->deadline() <= now; });
    if (late != opening_.end()) (*late)->time_out();
    set_timer();
}

}  // namespace omx
