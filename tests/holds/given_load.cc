// The test binary's daemons see a machine on which nothing runs but their test, and whose CPUs all have one speed.
// A test's host is a network namespace, so only threads in the daemon's own and its guests count as load.
#include <unistd.h>

#include <filesystem>

#include "loader/os/cpu_usage.h"
#include "loader/os/scheduling.h"
#include "loader/os/task_stat.h"
#include "loader/os/task_status.h"
#include "remote/daemon/cluster/load_meter.h"

namespace omx {
namespace {

std::filesystem::path network_of(HomePid pid) {
    std::error_code unreadable;
    return std::filesystem::read_symlink(fmt::format("/proc/{}/ns/net", pid.value), unreadable);
}

// Ours and the commands by which a test looks run for moments, but wait long for those on a busy machine.
float runnable_threads(HomePid pid, const CpuSet& cpus) {
    float count = 0;
    for (auto tid : tasks_of(pid)) {
        auto text = read_proc_file(fmt::format("/proc/{}/task/{}/stat", pid.value, tid.value));
        if (is_runnable(text) && !text.contains("(omxsup") && cpus.contains(TaskStat(text)[TaskStat::last_cpu]))
            count++;
    }
    return count;
}

}  // namespace

#define OMX_MEASURE "_ZN3omx9LoadMeter7measureERKSt6vectorINS_7HomePidESaIS2_EEd"
NodeState measure_real_load(LoadMeter*, const std::vector<HomePid>&, double) asm("__real_" OMX_MEASURE);
NodeState measure_given_load(LoadMeter*, const std::vector<HomePid>&, double) asm("__wrap_" OMX_MEASURE);

NodeState measure_given_load(LoadMeter* meter, const std::vector<HomePid>& sessions, double now) {
    auto real = measure_real_load(meter, sessions, now);
    auto own = scheduling_of(HomeTid());
    auto cpus = own ? own->cpus : CpuSet::below(1);
    NodeState node{.cpus = real.cpus, .guests = real.guests};
    auto network = network_of(HomePid(getpid()));
    for (auto pid : all_processes())
        if (network_of(pid) == network) node.outside += runnable_threads(pid, cpus);
    node.load = node.outside;
    for (auto session : sessions)
        for (auto worker : children_of(session))
            for (auto guest : children_of(worker)) node.load += runnable_threads(guest, cpus);
    return node;
}

}  // namespace omx
