#include "remote/links/peers/dialer.h"

#include <fcntl.h>
#include <sys/socket.h>

#include "protocol/transport/link.h"
#include "protocol/transport/listener_owner.h"
#include "protocol/transport/pass_socket.h"
#include "remote/base/debug.h"

namespace omx {
namespace {

constexpr int kDialSeconds = 2;

// Home chooses the address. So nothing but fixed bytes goes there until it has answered as a node does.
Status knock(int socket) {
    const FrameHeader question{0, static_cast<uint16_t>(FrameType::join_peer), 0, 0};
    const timeval patience{kDialSeconds, 0};
    FrameHeader answer{};
    bool is_node = fcntl(socket, F_SETFL, 0) == 0 &&
                   setsockopt(socket, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof patience) == 0 &&
                   send(socket, &question, sizeof question, MSG_NOSIGNAL) == sizeof question &&
                   recv(socket, &answer, sizeof answer, MSG_WAITALL) == sizeof answer && answer.length == 0 &&
                   answer.type == static_cast<uint16_t>(FrameType::pong);
    return is_node ? Status() : fail("no node answers there");
}

Result<UniqueFd> reach(const DialRequest& request) {
    auto address = Address::parse(request.peer.node);
    auto socket = OMX_VALUE(address ? connect_to(*address, kDialSeconds * 1000) : std::unexpected(address.error()));
    OMX_TRY(check_listener_owner(socket.get()));
    OMX_TRY(knock(socket.get()));
    auto hello = whole_frame(FrameType::join_peer, JoinHello{.token = request.peer.session, .number = request.ticket});
    if (send(socket.get(), hello.data(), hello.size(), MSG_NOSIGNAL) != std::ssize(hello)) return fail_errno("send");
    return socket;
}

}  // namespace

Status send_dial_request(int side_door, const DialRequest& request) {
    auto body = to_bytes(request);
    if (send(side_door, body.data(), body.size(), MSG_NOSIGNAL | MSG_DONTWAIT) < 0)
        return fail_errno("can't ask the daemon for a connection");
    return {};
}

Result<DialRequest> take_dial_request(int side_door) {
    std::array<std::byte, 2 * codec::kMaxTextBytes> body{};
    auto size = recv(side_door, body.data(), body.size(), MSG_DONTWAIT);
    if (size <= 0) return fail("the worker has ended");
    return decode<DialRequest>(View(body).first(static_cast<size_t>(size)));
}

Status dial(const DialRequest& request, int side_door) {
    auto socket = reach(request);
    if (!socket) OMX_DEBUG("can't reach the node at {}: {}", request.peer.node, socket.error().what);
    return pass_socket(side_door, socket ? socket->get() : -1, request.ticket, Joins::peer_out);
}

}  // namespace omx
