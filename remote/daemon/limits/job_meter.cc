#include "remote/daemon/limits/job_meter.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <sstream>

#include "loader/os/cpu_usage.h"
#include "loader/os/proc_fields.h"

namespace omx {
namespace {

uint64_t resident_bytes(HomePid pid) {
    uint64_t mapped = 0, pages = 0;
    std::istringstream(read_proc_file(fmt::format("/proc/{}/statm", pid.value))) >> mapped >> pages;
    return pages * static_cast<uint64_t>(sysconf(_SC_PAGESIZE));
}

uint64_t proportional_bytes(HomePid pid) {
    auto kib = field_number(read_proc_file(fmt::format("/proc/{}/smaps_rollup", pid.value)), "Pss");
    return kib ? *kib << 10 : resident_bytes(pid);
}

}  // namespace

uint64_t JobMeter::measure(HomePid session, bool is_critical, double now) {
    constexpr double kExactForS = 1;
    std::vector<HomePid> guests;
    for (auto worker : children_of(session)) std::ranges::copy(children_of(worker), std::back_inserter(guests));
    uint64_t resident = 0, proportional = 0;
    for (auto guest : guests) resident += resident_bytes(guest);
    if (guests.size() < 2) counted_twice_ = 0;
    if (guests.size() >= 2 && (is_critical || (counted_twice_ && now >= exact_until_))) {
        for (auto guest : guests) proportional += proportional_bytes(guest);
        counted_twice_ = resident - std::min(resident, proportional);
        exact_until_ = now + kExactForS;
    }
    return resident - std::min(resident, counted_twice_);
}

}  // namespace omx
