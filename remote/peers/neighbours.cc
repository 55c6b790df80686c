#include "remote/peers/neighbours.h"
#include "protocol/transport/listener_owner.h"
#include "protocol/transport/tunnel_address.h"
#include "remote/base/debug.h"
#include "protocol/transport/pass_socket.h"
#include <array>
#include <poll.h>
#include <sys/socket.h>

namespace omx {

namespace {

constexpr int kPatienceMs = 2000;
constexpr size_t kMostBytes = 1024;            // of a wish

// The session's worker says first that it is there. What follows belongs to the link.
Result<UniqueFd> reach(const NeighbourFrame& wish) {
    if (is_tunnel_address(wish.address)) return fail("only home can use its ssh tunnel");
    auto address = Address::parse(wish.address);
    if (!address) return std::unexpected(address.error());
    auto socket = connect_to(*address, kPatienceMs);
    if (!socket) return socket;
    OMX_TRY(check_listener_owner(socket->get()));      // else the memory goes by way of home
    auto hello = whole_frame(FrameType::join_pages,
                             JoinHello{.token = wish.token, .number = static_cast<uint64_t>(wish.pid.value)});
    if (send(socket->get(), hello.data(), hello.size(), MSG_NOSIGNAL) < 0) return fail_errno("send");
    std::array<std::byte, sizeof(FrameHeader) + Rejoined::kBytes> answer;
    for (size_t got = 0; got < answer.size();) {
        pollfd readable{socket->get(), POLLIN, 0};
        if (poll(&readable, 1, kPatienceMs) != 1) return fail("no answer");
        auto n = recv(socket->get(), answer.data() + got, answer.size() - got, MSG_DONTWAIT);
        if (n <= 0) return fail("nobody there expects it");
        got += static_cast<size_t>(n);
    }
    FrameHeader header;
    std::memcpy(&header, answer.data(), sizeof header);
    if (header.type != static_cast<uint16_t>(FrameType::rejoined)) return fail("that is no node of ours");
    return socket;
}

}  // namespace

Status ask_for_neighbour(int side_door, const NeighbourFrame& wish) {
    auto body = encode_frame(wish);
    if (send(side_door, body.data(), body.size(), MSG_NOSIGNAL | MSG_DONTWAIT) < 0) return fail_errno("asking the node");
    return {};
}

Result<NeighbourFrame> take_wish(int side_door) {
    std::array<std::byte, kMostBytes> body;
    auto n = recv(side_door, body.data(), body.size(), MSG_DONTWAIT);
    if (n <= 0) return fail_errno("the worker has ended");
    return NeighbourFrame::decode(View(body).first(static_cast<size_t>(n)));
}

int introduce(const NeighbourFrame& wish, int side_door) {
    auto socket = reach(wish);
    if (!socket) OMX_DEBUG("{}: no way to {}: {}", wish.pid.value, wish.address, socket.error().what);
    auto number = static_cast<uint64_t>(wish.pid.value);
    return pass_socket(side_door, socket ? socket->get() : -1, number, Joins::pages_out) ? 0 : 1;
}

}  // namespace omx
