// Chooses the variables with which the ranks of an MPI launcher can leave home (docs/reference/mpi.md).
#pragma once
#include "supervisor/programs/mpi/mpi_launch.h"

namespace omx {

using MpiVariables = std::map<std::string, std::string>;

inline bool is_only_tcp(std::string_view transports) { return transports == "self,tcp" || transports == "tcp,self"; }

// More ranks than `home_cpus` are prepared to spread if `may_spread`. No variable overrides a choice of the user.
MpiVariables variables_for(const MpiLaunch&, size_t home_cpus, bool may_spread);

// The index of the value of --bind-to, if Open MPI would refuse to bind that many ranks to home's CPUs.
std::optional<size_t> binding_to_relax(const MpiLaunch&, std::span<const std::string> words, size_t home_cpus);

}  // namespace omx
