#include "remote/cluster/node_fit.h"

#include "loader/os/cpu.h"
#include "loader/os/scheduling.h"
#include "loader/vector_state.h"
#include "remote/daemon/session.h"

namespace omx {

NodeDescription describe_this_node(const NodeOptions& options) {
    NodeDescription node{.name = printable(node_name(options).substr(0, kMaxNodeNameBytes)), .cpu = cpu_features()};
    if (auto changed = change_features(node.cpu, options.test_cpu); !changed) node.cpu = cpu_features();
    if (auto own = scheduling_of(HomeTid()); own && !options.all_cpus) node.lent_cpus = own->cpus.words();
    node.lent_cpus.resize(std::min(node.lent_cpus.size(), kMaxLentCpuWords));
    return node;
}

NodeFit judge_fit(const NodeDescription& node, const NodeDescription& home, size_t home_cpus) {
    NodeFit fit{.name = node.name, .usable_cpus = (CpuSet::of(node.lent_cpus) & CpuSet::below(home_cpus)).size()};
    if (node.protocol != home.protocol)
        fit.obstacle = fmt::format("it speaks protocol {} and this machine {}: install the same omxsup on both",
                                   node.protocol, home.protocol);
    else if (auto beyond = features_beyond(node.cpu, home.cpu); !beyond.empty())
        fit.obstacle = fmt::format("its CPU has features that this machine's lacks ({})", beyond);
    else if (auto missing = missing_components(home.cpu, node.cpu))
        fit.obstacle = fmt::format("its CPU lacks registers that this machine's has ({})", xsave_names(missing));
    else if (fit.usable_cpus == 0 && !node.lent_cpus.empty())
        fit.obstacle = "it lends no CPU whose number this machine has: start it with --all-cpus";
    return fit;
}

}  // namespace omx
