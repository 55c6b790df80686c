// Finds the places at which a program that is linked statically with glibc can ask for its CPU time. It has no symbols
// to go by, so they are known by their instructions.
#pragma once
#include "loader/procfs/maps.h"
#include "loader/vdso/leave_vdsos.h"
#include "supervisor/base/slow_io/tracee_memory.h"

namespace omx {

struct StaticSite {
    uint64_t at = 0;
    std::string_view check;    // The function of a shared glibc whose check it needs.
    Bytes displaced;           // The instructions that a jump replaces.
    uint64_t vdso_target = 0;  // Not 0: the place is glibc's pointer to this function.
};

// The mappings of the only file whose code the process has. Empty if there are several, or it is on a file server.
std::vector<MapsEntry> static_program_in(const std::vector<MapsEntry>&, const TraceeMemory&);
// Empty if the program may ask in a way that no check would see.
std::vector<StaticSite> find_static_sites(TraceeMemory&, const std::vector<MapsEntry>& program, const Vdsos&);

}  // namespace omx
