// Finding our vDSO (vdso/vdso.S) in a process: it lies where home's lay, or in front of a copy of that
// (vdso_detours.h).
#pragma once
#include "loader/procfs/maps.h"
#include "loader/procfs/proc_files.h"
#include <optional>

namespace omx {

// As it is mapped: whole pages.
uint64_t our_vdso_bytes();

// Told by what is in it, so that nobody has to remember it through forks and journeys. nullopt: it has none. The kernel
// joins neighbours that are alike: in `maps` it becomes an entry of its own.
std::optional<uint64_t> find_our_vdso(const ProcDir&, std::vector<MapsEntry>& maps);

}  // namespace omx
