#include "remote/process/traps/listener.h"
#include "protocol/base/kernel_abi.h"
#include <poll.h>
#include <sys/ioctl.h>

namespace omx {

Listener::Listener(UniqueFd fd, bool sync_wake_up, bool uses_stops) : fd_(std::move(fd)) {
    if (uses_stops) stops_ = std::make_unique<CallStops>(fd_.get());
    // An older kernel is only slower.
    if (sync_wake_up) (void)ioctl(fd_.get(), abi::kNotifSetFlags, abi::kNotifSyncWakeUp);
}

std::optional<seccomp_notif> Listener::receive() {
    seccomp_notif n{};                                    // must be zero, else EINVAL
    while (ioctl(fd_.get(), SECCOMP_IOCTL_NOTIF_RECV, &n) < 0)
        if (errno != EINTR) return std::nullopt;          // ENOENT: killed between the wake-up and now
    return n;
}

bool Listener::over() const {
    pollfd p{fd_.get(), POLLIN, 0};
    return poll(&p, 1, 0) > 0 && (p.revents & POLLHUP);
}

bool Listener::send(seccomp_notif_resp r) const {
    int code;
    do code = ioctl(fd_.get(), SECCOMP_IOCTL_NOTIF_SEND, &r);
    while (code < 0 && errno == EINTR);
    return code == 0;
}

bool Listener::answer(uint64_t id, int64_t result) const {
    if (stops_) return stops_->answer(id, result);
    bool failed = result < 0 && result > -4096;
    return send({.id = id, .val = failed ? 0 : result, .error = failed ? static_cast<int32_t>(result) : 0, .flags = 0});
}

bool Listener::proceed(uint64_t id) const {
    if (stops_) return stops_->proceed(id);
    return send({.id = id, .val = 0, .error = 0, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE});
}

bool Listener::valid(uint64_t id) const {
    return stops_ ? stops_->is_held(id) : ioctl(fd_.get(), SECCOMP_IOCTL_NOTIF_ID_VALID, &id) == 0;
}

Status Listener::install(uint64_t id, int ours, int number) const {
    return stops_ ? stops_->install(id, ours, number) : add_descriptor(fd_.get(), id, ours, number);
}

}  // namespace omx
