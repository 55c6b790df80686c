#include "protocol/transport/pump.h"

#include <fcntl.h>
#include <poll.h>
#include <unistd.h>

#include <cerrno>
#include <vector>

namespace omx {

namespace {

// Urgent frames cannot overtake what waits here, so it is small.
constexpr size_t kBufferBytes = 64 << 10;

bool must_retry() { return errno == EAGAIN || errno == EINTR; }

class Flow {
public:
    Flow(int from, int to) : from_(from), to_(to) {
        for (int fd : {from, to}) fcntl(fd, F_SETFL, fcntl(fd, F_GETFL) | O_NONBLOCK);
    }

    pollfd awaited() const { return is_empty() ? pollfd{from_, POLLIN, 0} : pollfd{to_, POLLOUT, 0}; }
    bool has_carried() const { return has_carried_; }

    // False at the end of the input.
    bool advance() {
        if (is_empty()) {
            auto got = read(from_, buffer_.data(), buffer_.size());
            if (got <= 0) return got < 0 && must_retry();
            begin_ = 0, end_ = static_cast<size_t>(got), has_carried_ = true;
        }
        auto put = write(to_, buffer_.data() + begin_, end_ - begin_);
        if (put >= 0) begin_ += static_cast<size_t>(put);
        if (put < 0 && !must_retry()) begin_ = end_;
        return true;
    }

private:
    bool is_empty() const { return begin_ == end_; }

    int from_, to_;
    std::vector<char> buffer_ = std::vector<char>(kBufferBytes);
    size_t begin_ = 0, end_ = 0;
    bool has_carried_ = false;
};

}  // namespace

PumpOutcome pump(PumpEnd first, PumpEnd second) {
    Flow forth(first.in, second.out), back(second.in, first.out);
    for (;;) {
        pollfd ready[] = {forth.awaited(), back.awaited()};
        if (poll(ready, 2, -1) < 0) continue;
        if (ready[0].revents && !forth.advance()) return {true, back.has_carried()};
        if (ready[1].revents && !back.advance()) return {false, back.has_carried()};
    }
}

}  // namespace omx
