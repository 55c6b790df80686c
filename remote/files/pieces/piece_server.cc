#include "remote/files/pieces/piece_server.h"

#include "protocol/transport/descriptor_message.h"
#include "protocol/transport/pass_socket.h"
#include "remote/files/pieces/source_links.h"
#include "remote/links/peers/peer_links.h"

namespace omx {

using namespace pieces;

namespace {

class PieceServer {
public:
    PieceServer(Loop& loop, const PieceServerSetup& setup) : loop_(loop), setup_(setup) {}
    Status run();

private:
    using ClientId = PieceCache::ClientId;
    static constexpr size_t kMaxOwners = 1024, kMaxPeers = 256;
    static constexpr std::chrono::milliseconds kTick{500};
    struct Connection {
        std::unique_ptr<Link> worker;
        std::unique_ptr<PeerLink> peer;
        Bytes unsent;
        [[nodiscard]] Link* link() const { return worker ? worker.get() : peer->link(); }
    };
    struct OwnersTicket {
        std::string owner;
        PeerTicket ticket;
    };
    void add_worker();
    void offer_ticket(ClientId, const std::string& owner);
    void on_side_door();
    void add_peer(UniqueFd, uint64_t ticket);
    void on_worker(ClientId);
    bool on_frame(ClientId, const Frame&);
    void send(ClientId, const FromCache&);
    static void flush(Connection&);
    void drop(ClientId);
    void tick();

    Loop& loop_;
    PieceServerSetup setup_;
    PeerLinks peers_{loop_, setup_.side_door, setup_.features};
    SourceLinks sources_{std::bind_front(&PeerLinks::connect, &peers_)};
    PieceCache cache_{setup_.limit_bytes,
                      {std::bind_front(&PieceServer::send, this), std::bind_front(&SourceLinks::pull, &sources_)}};
    std::map<ClientId, Connection> connections_;
    std::deque<OwnersTicket> tickets_;
    Alarm next_tick_{loop_, [this] { tick(); }};
    ClientId last_client_ = 0;
    bool is_over_ = false;
};

Status PieceServer::run() {
    if (!next_tick_.ring_in({})) return fail_errno("timerfd");
    loop_.watch_readable(setup_.workers, [this] { add_worker(); });
    loop_.watch_readable(setup_.side_door, [this] { on_side_door(); });
    while (!is_over_) {
        OMX_TRY(loop_.run_once());
        sources_.flush();
        for (auto& [id, connection] : connections_) flush(connection);
    }
    return {};
}

void PieceServer::add_worker() {
    auto message = receive_message(setup_.workers);
    is_over_ |= !message;
    if (!message || message->descriptors.empty()) return;
    auto client = from_bytes<PieceClient>(message->data);
    if (!client) return;
    const auto id = ++last_client_;
    loop_.watch_readable(message->descriptors[0].get(), [this, id] { on_worker(id); });
    connections_[id].worker = std::make_unique<Link>(plain_channel(std::move(message->descriptors[0])), loop_);
    cache_.add_client(id, client->owner, false);
    if (client->has_keys && setup_.features.has(Feature::peer_links)) offer_ticket(id, client->owner);
}

void PieceServer::offer_ticket(ClientId id, const std::string& owner) {
    if (auto known = std::ranges::find(tickets_, owner, &OwnersTicket::owner); known != tickets_.end())
        return send(id, SourceOffer{known->ticket});
    auto ticket = PeerTicket::make();
    if (!ticket) return;
    if (tickets_.size() >= kMaxOwners) tickets_.pop_front();
    tickets_.push_back({owner, *ticket});
    send(id, SourceOffer{*ticket});
}

void PieceServer::on_side_door() {
    auto taken = take_socket(setup_.side_door);
    is_over_ |= taken.gone;
    if (taken.as == Joins::peer_out) peers_.on_dialed(std::move(taken.socket), taken.number);
    if (taken.as == Joins::peer_in && taken.socket) add_peer(std::move(taken.socket), taken.number);
}

// The ticket binds the link to one owner's pieces. Those that have not proved theirs give way first.
void PieceServer::add_peer(UniqueFd socket, uint64_t ticket) {
    auto known = std::ranges::find_if(tickets_, [&](auto& each) { return (each.ticket.id ^ ticket) <= UINT8_MAX; });
    if (known == tickets_.end()) return;
    if (std::cmp_greater_equal(std::ranges::count_if(connections_, [](auto& each) { return !each.second.worker; }),
                               kMaxPeers)) {
        auto unproved = std::ranges::find_if(connections_, [](auto& each) { return !each.second.link(); });
        if (unproved == connections_.end()) return;
        drop(unproved->first);
    }
    const auto id = ++last_client_;
    cache_.add_client(id, known->owner, true);
    connections_[id].peer =
        peers_.accept(ticket_for_node(known->ticket, static_cast<uint8_t>(known->ticket.id ^ ticket)),
                      {.on_frame = [this, id](const Frame& frame) { on_frame(id, frame); },
                       .on_end = [this, id](const Error&) { drop(id); }});
    peers_.on_incoming(std::move(socket), ticket);
}

void PieceServer::on_worker(ClientId id) {
    auto& link = *connections_.at(id).worker;
    for (bool has_more = true; has_more; has_more = link.has_buffered_frame()) {
        auto received = link.receive();
        if (!received) return drop(id);
        const auto& frame = *received;
        if (!frame || !on_frame(id, *frame)) return;
    }
}

// False if the client has been dropped. One that keeps to its number of requests never has that much queued.
bool PieceServer::on_frame(ClientId id, const Frame& frame) {
    if (!next_tick_.is_set()) next_tick_.ring_in(kTick);
    const bool is_sound = connections_.at(id).link()->queued_bytes() <= 2 * kMaxRequests * kPieceBytes &&
                          frame.type == FrameType::pieces && cache_.on_frame(id, frame.body);
    if (!is_sound) drop(id);
    return is_sound;
}

// A frame to another node may be compressed, and must therefore hold only one file's data.
void PieceServer::send(ClientId id, const FromCache& message) {
    auto& connection = connections_.at(id);
    codec::append(connection.unsent, message);
    if (connection.peer || connection.unsent.size() >= kPieceBytes) flush(connection);
}

void PieceServer::flush(Connection& connection) {
    if (connection.unsent.empty()) return;
    connection.link()->send(FrameType::pieces, 0, View(connection.unsent), Link::Priority::bulk);
    connection.unsent.clear();
}

void PieceServer::drop(ClientId id) {
    cache_.remove_client(id);
    if (const auto& worker = connections_.at(id).worker) loop_.unwatch_readable(worker->fd());
    connections_.erase(id);
}

void PieceServer::tick() {
    const bool has_sources = sources_.tick();
    if (cache_.tick() || has_sources) next_tick_.ring_in(kTick);
}

}  // namespace

// An io_uring would count against the user's allowance.
int run_piece_server(const PieceServerSetup& setup) {
    auto loop = Loop::make(LoopKind::epoll);
    return loop && PieceServer(**loop, setup).run() ? 0 : 1;
}

}  // namespace omx
