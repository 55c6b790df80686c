// Tells this machine's daemon how well the supervisor's guests are protected, for its metrics. It owns a connection of
// its own, because a daemon of release 0.2.0 closes one on which it gets this report.
#pragma once
#include "protocol/cluster/daemon_socket.h"
#include "protocol/event/alarm.h"
#include "supervisor/checkpoints/guard/protections.h"

namespace omx {

class ProtectionReporter {
public:
    ProtectionReporter(const JobSetup& setup, Loop& loop, const Protections& protections)
        : setup_(setup), loop_(loop), protections_(protections), timer_(loop, [this] { report(); }) {}

    // It goes on by itself for as long as there are guests.
    void wake();

private:
    void report();

    const JobSetup& setup_;
    Loop& loop_;
    const Protections& protections_;

    Alarm timer_;
    std::optional<DaemonChannel> channel_;
    double next_connection_ = 0;
};

}  // namespace omx
