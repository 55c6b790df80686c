#include "remote/daemon/gate/newcomers.h"
#include <sys/ioctl.h>
#include <sys/socket.h>

namespace omx {
namespace {

constexpr size_t kJoinFrameBytes = sizeof(FrameHeader) + JoinHello::kBytes;
constexpr std::chrono::milliseconds kPartPause{20};      // how often one that has come in part is looked at

// A session is spent only on a complete hello.
FirstFrame state_of_hello(int socket, size_t length) {
    if (length > kMaxHelloBytes) return FirstFrame::long_hello;
    int arrived = 0;
    if (ioctl(socket, FIONREAD, &arrived) != 0) return FirstFrame::nonsense;
    return static_cast<size_t>(arrived) < sizeof(FrameHeader) + length ? FirstFrame::part : FirstFrame::hello;
}

bool answer_knock(int socket) {
    FrameHeader knock{}, answer{0, static_cast<uint16_t>(FrameType::pong), 0, 0};
    return recv(socket, &knock, sizeof knock, MSG_DONTWAIT) == sizeof knock &&
           send(socket, &answer, sizeof answer, MSG_NOSIGNAL | MSG_DONTWAIT) == sizeof answer;
}

}  // namespace

FirstFrame peek_first_frame(int socket) {
    std::array<std::byte, kJoinFrameBytes> bytes;
    auto n = recv(socket, bytes.data(), bytes.size(), MSG_PEEK | MSG_DONTWAIT);
    if (n < 0) return errno == EAGAIN || errno == EINTR ? FirstFrame::nothing : FirstFrame::nonsense;
    if (n == 0) return FirstFrame::nonsense;
    // No frame begins so: as a length, these bytes are 66,326 or more, and no first frame is that long.
    if (n >= 3 && bytes[0] == std::byte{22} && bytes[1] == std::byte{3} && bytes[2] != std::byte{0}) return FirstFrame::tls;
    FrameHeader header{};
    auto have = std::min(static_cast<size_t>(n), sizeof header);
    std::memcpy(&header, bytes.data(), have);
    if (have < sizeof header) return FirstFrame::part;
    if (header.seen != 0 || header.length > kMaxFrameBytes) return FirstFrame::nonsense;
    auto type = static_cast<FrameType>(header.type);
    if (type == FrameType::hello) return state_of_hello(socket, header.length);
    if (type == FrameType::files && header.length == 0) return FirstFrame::files;
    if (type == FrameType::join_peer && header.length == 0) return FirstFrame::knock;
    bool joins = type == FrameType::rejoin || type == FrameType::join_peer;
    if (!joins || header.length != JoinHello::kBytes) return FirstFrame::nonsense;
    if (static_cast<size_t>(n) < kJoinFrameBytes) return FirstFrame::part;
    return type == FrameType::rejoin ? FirstFrame::rejoin : FirstFrame::join_peer;
}

Hello peek_hello(int socket) {
    struct { FrameHeader header; std::array<std::byte, kMaxHelloBytes> body; } frame{};
    auto bytes = recv(socket, &frame, sizeof frame, MSG_PEEK | MSG_DONTWAIT);
    if (bytes < static_cast<ssize_t>(sizeof frame.header + frame.header.length)) return {};
    return decode<Hello>(View(frame.body).first(frame.header.length)).value_or(Hello());
}

Result<JoinHello> read_join_hello(int socket) {
    std::array<std::byte, kJoinFrameBytes> bytes;
    if (recv(socket, bytes.data(), bytes.size(), MSG_DONTWAIT) != static_cast<ssize_t>(bytes.size()))
        return fail_errno("reading how a connection begins");
    return decode<JoinHello>(View(bytes).subspan(sizeof(FrameHeader)));
}

void Newcomers::add(UniqueFd socket) {
    auto first = peek_first_frame(socket.get());
    if (first == FirstFrame::nonsense) return;
    if (first == FirstFrame::knock) first = FirstFrame::nothing;  // look() answers it.
    if (first != FirstFrame::nothing && first != FirstFrame::part) return ready_(std::move(socket), first);
    int fd = socket.get();
    waiting_.add(fd, std::move(socket), origin_of(fd));
}

void Newcomers::look(int fd) {
    bool is_closed = has_hung_up(fd);  // Before the peek, which then sees all that was sent.
    auto first = peek_first_frame(fd);
    if (first == FirstFrame::part && is_closed) first = FirstFrame::nonsense;
    switch (first) {
        case FirstFrame::nothing: return;
        case FirstFrame::knock:
            if (!answer_knock(fd)) waiting_.take(fd);
            return;
        case FirstFrame::part:
            if (!next_look_.is_set()) next_look_.ring_in(kPartPause);
            return waiting_.pause(fd);
        case FirstFrame::hello:
        case FirstFrame::files:
        case FirstFrame::tls:
        case FirstFrame::long_hello:
        case FirstFrame::rejoin:
        case FirstFrame::join_peer: return ready_(waiting_.take(fd), first);
        case FirstFrame::nonsense: waiting_.take(fd);
    }
}

}  // namespace omx
