// Tells this machine's daemon how well the supervisor's guests are protected, for its metrics.
#pragma once
#include "protocol/cluster/daemon_client.h"
#include "protocol/event/alarm.h"
#include "supervisor/checkpoints/guard/protections.h"

namespace omx {

class ProtectionReporter {
public:
    ProtectionReporter(const JobSetup& setup, Loop& loop, const Protections& protections)
        : setup_(setup), protections_(protections), timer_(loop, [this] { report(); }), channel_(loop) {}

    // It goes on by itself for as long as there are guests.
    void wake();

private:
    void report();

    const JobSetup& setup_;
    const Protections& protections_;

    Alarm timer_;
    DaemonClient channel_;
    double next_connection_ = 0;
};

}  // namespace omx
