// Checks a thread's XSAVE state against the CPU that is to hold it.
#pragma once
#include "loader/image/image.h"

namespace omx {

// The XSAVE components that a CPU has, as bits of XCR0.
uint64_t xsave_components(const CpuFeatures&);
// Their names, comma separated.
std::string xsave_names(uint64_t components);
// Of those that `home` has, the ones that hold registers which `node` lacks.
uint64_t missing_components(const CpuFeatures& home, const CpuFeatures& node);

// Fails if a thread uses a component that this CPU lacks. Otherwise it removes all mention of such components, which
// the kernel would reject, and cuts the state to `max_bytes`.
Status fit_vector_state(Image&, uint64_t components, size_t max_bytes);
// The size of this CPU's XSAVE area.
size_t own_xsave_bytes();

}  // namespace omx
