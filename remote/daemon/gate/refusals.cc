#include "remote/daemon/gate/refusals.h"

#include <sys/socket.h>

#include <algorithm>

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

Refusals::~Refusals() {
    while (!open_.empty()) close(open_.begin());
}

void Refusals::refuse(UniqueFd socket, const std::string& reason) {
    log(reason);
    int fd = socket.get();
    auto answer = whole_frame(FrameType::refuse, Refuse{reason});
    if (send(fd, answer.data(), answer.size(), MSG_NOSIGNAL | MSG_DONTWAIT) < 0) return;
    shutdown(fd, SHUT_WR);
    if (!discard_input(fd) || (!expiry_.is_set() && !expiry_.ring_in(kOpenFor))) return;
    if (open_.size() >= kMaxOpen) close(open_.begin());
    open_.push_back({std::move(socket), Clock::now() + kOpenFor});
    loop_.watch_readable(fd, [this, fd] { on_readable(fd); });
}

void Refusals::log(const std::string& reason) {
    if (auto now = Clock::now(); now >= log_second_ends_) {
        log_second_ends_ = now + std::chrono::seconds(1);
        lines_this_second_ = 0;
    }
    if (++lines_this_second_ < kMaxLogLinesPerSecond) node_log("refused a job: " + reason);
    if (lines_this_second_ == kMaxLogLinesPerSecond) node_log("further refusals in this second are not logged");
}

void Refusals::on_readable(int socket) {
    auto refused = std::ranges::find(open_, socket, [](auto& r) { return r.socket.get(); });
    if (refused != open_.end() && !discard_input(socket)) close(refused);
}

void Refusals::close_expired() {
    auto now = Clock::now();
    while (!open_.empty() && open_.front().until <= now) close(open_.begin());
    if (!open_.empty()) expiry_.ring_in(open_.front().until - now);
}

void Refusals::close(std::vector<Refused>::iterator refused) {
    loop_.unwatch_readable(refused->socket.get());
    open_.erase(refused);
}

}  // namespace omx
