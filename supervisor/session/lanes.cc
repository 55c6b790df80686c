#include "supervisor/session/lanes.h"

#include <poll.h>
#include <sys/socket.h>

#include <algorithm>

#include "protocol/transport/listener_owner.h"
#include "remote/daemon/newcomers.h"
#include "protocol/transport/pass_socket.h"
#include "supervisor/base/node_trust.h"
#include "supervisor/base/spare_descriptors.h"
#include "supervisor/process/migration_registry.h"

namespace omx {

namespace {

// To where the link goes, without asking for the name again, and without waiting: what is sent before the connection
// stands leaves once it does, and if it never stands the lane ends like any other.
Result<UniqueFd> connect_beside(int link) {
    sockaddr_storage peer{};
    socklen_t size = sizeof peer;
    if (getpeername(link, reinterpret_cast<sockaddr*>(&peer), &size) != 0) return fail_errno("getpeername");
    UniqueFd socket(::socket(peer.ss_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
    if (!socket) return fail_errno("socket");
    if (peer_is_near(link)) send_unpaced(socket.get());
    if (::connect(socket.get(), reinterpret_cast<sockaddr*>(&peer), size) != 0 && errno != EINPROGRESS)
        return fail_errno("connect");
    if (!is_local_connection(link)) return socket;
    // The link may outlive its listener, as a tunnel's does. On this machine a connection stands at once.
    constexpr int kLoopbackMs = 20;
    pollfd connected{socket.get(), POLLOUT, 0};
    poll(&connected, 1, kLoopbackMs);
    OMX_TRY(check_node_owner(socket.get()));
    return socket;
}

}  // namespace

Lanes::Lanes(Loop& loop, const Link& link, UniqueFd door, const SessionToken& token, Handler on_readable)
    : loop_(loop), link_(link), door_(std::move(door)), token_(token), on_readable_(std::move(on_readable)) {}

Result<UniqueFd> Lanes::connect(UniqueFd& nodes_end) {
    if (!door_) return connect_beside(link_.fd());
    int pair[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair) != 0) return fail_errno("socketpair");
    nodes_end.reset(pair[1]);
    return UniqueFd(pair[0]);
}

void Lanes::open(const LaneAsk& ask) {
    if (link_.key()) return;                   // a lane would be plain
    if (lanes_.size() >= kMost || !can_spare_descriptor(WantedFor::lane)) return;
    UniqueFd nodes_end;
    auto socket = connect(nodes_end);
    if (!socket) return;
    auto lane = std::make_shared<Lane>(ask, std::move(*socket), loop_);
    lane->link.keep_unseen();
    lane->link.send(FrameType::lane, 0, JoinHello{.token = token_, .number = ask.lane});
    // An embedded node has no daemon to read this.
    if (door_ && !(read_join_hello(nodes_end.get()) && pass_socket(door_.get(), nodes_end.get(), ask.lane))) return;
    auto number = ++last_;
    loop_.watch_readable(lane->link.fd(), [this, number] { on_readable_(number); });
    lanes_.emplace(number, std::move(lane));
}

std::shared_ptr<Lane> Lanes::find(uint64_t number) const {
    auto lane = lanes_.find(number);
    return lane == lanes_.end() ? nullptr : lane->second;
}

std::shared_ptr<Lane> Lanes::find(const LaneAsk& ask) const {
    auto asked = [&](auto& l) { return l.second->process == ask.pid && l.second->nodes_number == ask.lane; };
    auto lane = std::ranges::find_if(lanes_, asked);
    return lane == lanes_.end() ? nullptr : lane->second;
}

void Lanes::end(Lane& lane) {
    if (std::exchange(lane.ended, true)) return;
    ++ended_;
    loop_.unwatch_readable(lane.link.fd());
    // Its node's end sees the end now, even if somebody still holds it here.
    shutdown(lane.link.fd(), SHUT_RDWR);
}

void Lanes::end_all() {
    for (auto& [number, lane] : lanes_) end(*lane);
}

Lanes::Place Lanes::drop(Place place) {
    end(*place->second);
    --ended_;
    former_ += place->second->link.counters();
    return lanes_.erase(place);
}

void Lanes::drop_of(HomePid process) {
    for (auto place = lanes_.begin(); place != lanes_.end();)
        place = place->second->process == process ? drop(place) : std::next(place);
}

void Lanes::drop_ended_of(HomePid process) {
    if (ended_ == 0) return;
    for (auto place = lanes_.begin(); place != lanes_.end();)
        place = place->second->ended && place->second->process == process ? drop(place) : std::next(place);
}

void Lanes::drop_all() {
    for (auto place = lanes_.begin(); place != lanes_.end();) place = drop(place);
}

void Lanes::begin_anew(const SessionToken& token) {
    drop_all();
    door_.reset();
    token_ = token;
}

LinkCounters Lanes::counters() const {
    auto sum = former_;
    for (auto& [number, lane] : lanes_) sum += lane->link.counters();
    return sum;
}

void Lanes::join(MigrationRegistry& registry) {
    registry.add(this, {
        .resume = [this](DeputyProcess& p, Resumption how) {
            if (how == Resumption::came_home) drop_of(p.pid);
        },
        .forget = [this](DeputyProcess& p, ProgramEnd) { drop_of(p.pid); }});
}

}  // namespace omx
