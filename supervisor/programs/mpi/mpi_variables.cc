#include "supervisor/programs/mpi/mpi_variables.h"

#include <algorithm>
#include <cstring>

namespace omx {
namespace {

// A list in a file that only excludes others leaves the choice open. Debian installs several.
bool may_select(const MpiLaunch& launch, const std::string& framework, const std::string& component) {
    const auto* given = launch.find(framework);
    if (!given || given->value == component) return true;
    return given->source != MpiLaunch::Source::explicit_choice && given->value.starts_with('^') &&
           !given->value.contains(component);
}

bool forbids_oversubscription(const MpiLaunch& launch) {
    for (const char* name : {"-map-by", "rmaps_base_mapping_policy"})
        if (const auto* given = launch.find(name); given && strcasestr(given->value.c_str(), "noover")) return true;
    return launch.has_any({"-nooversubscribe", "rmaps_base_no_oversubscribe"});
}

bool has_mapping(const MpiLaunch& launch) {
    return launch.has_any({"rmaps_base_mapping_policy", "rmaps_default_mapping_policy"});
}

MpiVariables oversubscription_for(const MpiLaunch& launch) {
    if (forbids_oversubscription(launch) || launch.find("rmaps_base_oversubscribe")) return {};
    if (launch.launcher() == Launcher::orte) return {{"OMPI_MCA_rmaps_base_oversubscribe", "1"}};
    if (launch.launcher() != Launcher::prte || has_mapping(launch)) return {};
    return {{"PRTE_MCA_rmaps_default_mapping_policy", ":oversubscribe"}};
}

void allow_more_ranks_than_cores(const MpiLaunch& launch, MpiVariables& variables) {
    const bool is_prte = launch.launcher() == Launcher::prte;
    variables.merge(oversubscription_for(launch));
    // Open MPI chooses these two itself only if the ranks outnumber all cores, including those that the job lacks.
    if (!has_mapping(launch) && !launch.has_any({"-map-by", "-bind-to", "hwloc_base_binding_policy",
                                                 "hwloc_base_cpu_list", "hwloc_default_binding_policy"}))
        variables[is_prte ? "PRTE_MCA_hwloc_default_binding_policy" : "OMPI_MCA_hwloc_base_binding_policy"] = "none";
    if (!launch.find("mpi_yield_when_idle")) variables["OMPI_MCA_mpi_yield_when_idle"] = "1";
}

void choose_tcp(const MpiLaunch& launch, MpiVariables& variables) {
    const auto* fabric = launch.find("mtl");
    const auto* transports = launch.find("btl");
    const bool is_chosen = transports && is_only_tcp(transports->value);
    const bool is_harmless = !launch.must_keep_transport() && may_select(launch, "btl", "tcp");
    if (!(is_chosen || is_harmless) || !may_select(launch, "pml", "ob1") ||
        (fabric && !fabric->value.starts_with('^')) ||
        launch.has_any({"btl_tcp_if_include", "btl_tcp_if_exclude", "UCX_TLS"}))
        return;
    // All sockets are home's, wherever the ranks are.
    variables.insert({{"OMPI_MCA_pml", "ob1"}, {"OMPI_MCA_btl", "self,tcp"}, {"OMPI_MCA_btl_tcp_if_include", "lo"}});
}

}  // namespace

MpiVariables variables_for(const MpiLaunch& launch, size_t home_cpus, bool may_spread) {
    const auto ranks = launch.local_ranks().value_or(0);
    // It would refuse the number that --wide has told the user.
    if (!ranks && may_spread && launch.apparent_ranks() > home_cpus) return oversubscription_for(launch);
    const bool spreads = may_spread && ranks > home_cpus;
    if (!spreads && ranks != 1) return {};
    MpiVariables variables;
    // PMIx otherwise keeps its tables in files that the launcher and all ranks map.
    if (may_select(launch, "gds", "hash")) variables["PMIX_MCA_gds"] = "hash";
    if (!spreads) return variables;
    if (!variables.empty()) choose_tcp(launch, variables);
    // A shared map of the CPUs, or a trial of System V shared memory, would bring each rank home.
    if (!launch.find("pmix_hwloc_hole_kind")) variables["PMIX_MCA_pmix_hwloc_hole_kind"] = "none";
    if (!launch.find("shmem")) variables["OMPI_MCA_shmem"] = "mmap";
    if (variables.contains("OMPI_MCA_btl") && !launch.find("UCX_MEM_EVENTS")) variables["UCX_MEM_EVENTS"] = "no";
    allow_more_ranks_than_cores(launch, variables);
    return variables;
}

std::optional<size_t> binding_to_relax(const MpiLaunch& launch, std::span<const std::string> words, size_t home_cpus) {
    const auto* given = launch.find("-bind-to");
    if (!given || launch.apparent_ranks() <= home_cpus || given->value == "none" || given->value.contains(':'))
        return std::nullopt;
    auto word = std::ranges::find_if(words, [](const auto& each) { return each.contains("-bind-to"); });
    if (word != words.end() && !word->contains('=')) ++word;
    if (word == words.end() || !word->ends_with(given->value)) return std::nullopt;
    return word - words.begin();
}

}  // namespace omx
