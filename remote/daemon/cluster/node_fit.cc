#include "remote/daemon/cluster/node_fit.h"

#include <linux/version.h>
#include "loader/image/cpu_needs.h"
#include "loader/os/vdso_symbols.h"
#include "policy/memory/memory_limiter.h"
#include "remote/daemon/main/sandbox.h"
#include "remote/daemon/main/session.h"

namespace omx {
namespace {

constexpr uint32_t kKernelPidLimit = 1 << 22;

std::string obstacle_at(const NodeDescription& node, const NodeDescription& home) {
    if (node.submits_only) return "it is admitted only to submit jobs";
    if (!agreed_version(node.protocol, home.protocol))
        return fmt::format("it speaks protocol {} and this machine {}: install the same omxsup on both", node.protocol,
                           home.protocol);
    if (node.guest_pid_max < home.pid_max)
        return fmt::format("its pids end at {}, below this machine's: run `sysctl kernel.pid_max={}` there",
                           node.guest_pid_max, home.pid_max);
    if (auto missing = essentials_missing(home.cpu, node.cpu); !missing.empty())
        return fmt::format("its CPU lacks registers or instructions that programs here rely on ({})", missing);
    auto saving = check_register_saving(node.cpu, home.cpu);
    return saving ? "" : saving.error().what;
}

}  // namespace

NodeDescription describe_this_node(const NodeOptions& options) {
    NodeDescription node{.name = printable(node_name(options).substr(0, kMaxNodeNameBytes)), .cpu = cpu_features()};
    if (auto changed = change_features(node.cpu, options.test_cpu); !changed) node.cpu = cpu_features();
    node.pid_max = pid_max_at_least(0).value_or(0);
    // Since Linux 6.14 each pid namespace has a pid_max of its own.
    node.guest_pid_max = kernel_version() >= KERNEL_VERSION(6, 14, 0) ? kKernelPidLimit : node.pid_max;
    node.total_mib = static_cast<uint32_t>(std::min(memory_status(HomePid(getpid())).total, options.max_memory) >> 20);
    if (options.job_memory != kUnlimited)
        node.job_mib = static_cast<uint32_t>(std::clamp<uint64_t>(soft_limit(options.job_memory) >> 20, 1, UINT32_MAX));
    return node;
}

NodeFit judge_fit(const NodeDescription& node, const NodeDescription& home) {
    NodeFit fit{.name = node.name,
                .obstacle = obstacle_at(node, home),
                .cpu = node.cpu,
                .job_bytes = static_cast<float>(node.job_mib) * kMib,
                .total_mib = node.total_mib};
    auto exposed = features_exposed(node.cpu, home.cpu);
    fit.needs_consent = fit.obstacle.empty() && !exposed.empty();
    if (fit.needs_consent)
        fit.obstacle = fmt::format(
            "its CPU has features that this machine's lacks ({}), so only jobs with --allow-richer-cpus use it",
            exposed);
    return fit;
}

}  // namespace omx
