// A TCP relay that delays both directions, since many kernels lack netem. It prints its port.
// bench_delay OWN_ADDRESS TARGET_ADDRESS:PORT MICROSECONDS
#include <fcntl.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/prctl.h>

#include <thread>

#include "protocol/transport/link.h"

using namespace omx;
using Clock = std::chrono::steady_clock;
using Socket = std::shared_ptr<UniqueFd>;

namespace {

void relay(const Socket& from, const Socket& to, std::chrono::microseconds delay) {
    std::deque<std::pair<Clock::time_point, Bytes>> held;
    Bytes buffer(256 << 10);
    for (pollfd input{from->get(), POLLIN, 0}; input.fd >= 0 || !held.empty();) {
        timespec wait{0, held.empty() ? 0 : std::max(0L, (held.front().first - Clock::now()).count())};
        if (ppoll(&input, 1, held.empty() ? nullptr : &wait, nullptr) > 0) {
            auto bytes = read(from->get(), buffer.data(), buffer.size());
            if (bytes > 0)
                held.emplace_back(Clock::now() + delay, Bytes(buffer.begin(), buffer.begin() + bytes));
            else
                input.fd = -1;
        }
        for (; !held.empty() && held.front().first <= Clock::now(); held.pop_front())
            send(to->get(), held.front().second.data(), held.front().second.size(), MSG_NOSIGNAL);
    }
    shutdown(to->get(), SHUT_WR);
}

Socket blocking(UniqueFd socket) {
    fcntl(socket.get(), F_SETFL, 0);
    prepare_connection(socket.get());
    return std::make_shared<UniqueFd>(std::move(socket));
}

}  // namespace

int main(int argc, char** argv) try {
    if (argc != 4) return 2;
    prctl(PR_SET_TIMERSLACK, 1);
    auto listener = blocking(listen_on({.host = argv[1]}).value());
    sockaddr_in own{};
    socklen_t bytes = sizeof own;
    getsockname(listener->get(), reinterpret_cast<sockaddr*>(&own), &bytes);
    dprintf(STDOUT_FILENO, "%d\n", ntohs(own.sin_port));
    std::chrono::microseconds delay(std::stoi(argv[3]));
    for (;;) {
        auto near = blocking(UniqueFd(accept(listener->get(), nullptr, nullptr)));
        auto far = blocking(connect_to(Address::parse(argv[2]).value(), 1000).value());
        std::thread(relay, near, far, delay).detach();
        std::thread(relay, far, near, delay).detach();
    }
} catch (const std::exception& error) {
    dprintf(STDERR_FILENO, "bench_delay: %s\n", error.what());
    return 1;
}
