#include "remote/daemon/gate/refusals.h"

#include <sys/socket.h>

#include "remote/base/node_log.h"
#include "remote/daemon/gate/newcomers.h"

namespace omx {
namespace {

// Reads no more than a hello. Returns whether the peer may still send one.
bool discard_input(int socket) {
    std::array<std::byte, sizeof(FrameHeader) + kMaxHelloBytes + 1> input;
    auto got = recv(socket, input.data(), input.size(), MSG_DONTWAIT);
    return got < 0 ? errno == EAGAIN : got > 0 && got < std::ssize(input);
}

}  // namespace

void Refusals::refuse(UniqueFd socket, const std::string& reason) {
    log(reason);
    int fd = socket.get();
    auto answer = whole_frame(FrameType::refuse, Refuse{reason});
    if (send(fd, answer.data(), answer.size(), MSG_NOSIGNAL | MSG_DONTWAIT) < 0) return;
    shutdown(fd, SHUT_WR);
    if (discard_input(fd)) open_.add(fd, std::move(socket));
}

void Refusals::log(const std::string& reason) {
    if (has_passed(log_second_ends_)) {
        log_second_ends_ = deadline_in(std::chrono::seconds(1));
        lines_this_second_ = 0;
    }
    if (++lines_this_second_ < kMaxLogLinesPerSecond) node_log("refused a job: " + reason);
    if (lines_this_second_ == kMaxLogLinesPerSecond) node_log("further refusals in this second are not logged");
}

void Refusals::on_readable(int socket) {
    if (!discard_input(socket)) open_.take(socket);
}

}  // namespace omx
