#include "remote/files/procfs/activity_meter.h"

#include "protocol/wire/activity.h"
#include "remote/base/cpu_time.h"

namespace omx {

void ActivityMeter::answer() {
    std::erase_if(cpu_ns_, [this](const auto& each) { return !guests_.processes().contains(each.first); });
    ActivityFrame active;
    for (const auto& [pid, guest] : guests_.processes()) {
        // Until then its files cannot be read.
        if (guest->stage != GuestProcess::Stage::running) continue;
        const auto used_ns = read_cpu_clock({.pid = pid}, 0).value_or(0);
        if (std::exchange(cpu_ns_[pid], used_ns) != used_ns) active.guests.push_back(pid);
    }
    link_.send(FrameType::activity, 0, active);
}

}  // namespace omx
