#include "remote/daemon/admin/service_notifier.h"

#include "protocol/base/unix_socket.h"

namespace omx {
namespace {

int64_t number_in(const char* variable, int64_t otherwise) {
    const char* text = std::getenv(variable);
    return text ? std::strtoll(text, nullptr, 10) : otherwise;
}

}  // namespace

void ServiceNotifier::ready() {
    constexpr int64_t kLongestUs = 60'000'000;
    const char* name = std::getenv("NOTIFY_SOCKET");
    if (!name || !*name) return;
    name_ = name;
    socket_.reset(socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0));
    send("READY=1");
    interval_ = std::chrono::microseconds(std::min(number_in("WATCHDOG_USEC", 0) / 3, kLongestUs));
    if (interval_.count() > 0 && number_in("WATCHDOG_PID", getpid()) == getpid()) feed();
}

void ServiceNotifier::feed() {
    send("WATCHDOG=1");
    next_feeding_.ring_in(interval_);
}

void ServiceNotifier::send(std::string_view state) const {
    if (socket_ && attach_socket(socket_.get(), name_, connect))
        ::send(socket_.get(), state.data(), state.size(), MSG_NOSIGNAL);
}

}  // namespace omx
