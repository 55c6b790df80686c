// Tells systemd of the daemon's state and feeds its watchdog (sd_notify(3)). Without $NOTIFY_SOCKET it does nothing.
#pragma once
#include "protocol/event/alarm.h"

namespace omx {

class ServiceNotifier {
public:
    explicit ServiceNotifier(Loop& loop) : next_feeding_(loop, [this] { feed(); }) {}

    void ready();
    void stopping() const { send("STOPPING=1"); }
    [[nodiscard]] bool is_service() const { return !name_.empty(); }

private:
    void feed();
    void send(std::string_view) const;

    std::string name_;
    UniqueFd socket_;
    std::chrono::microseconds interval_{};
    Alarm next_feeding_;
};

}  // namespace omx
