// Converts a thread's XSAVE state between CPUs, component by component.
#pragma once
#include "loader/image/image.h"

namespace omx {

// The kernel sets PKRU for every process, but it means something only to one that has protection keys.
constexpr uint64_t kPkruComponent = 1 << 9;

// The XSAVE components that a CPU has, as bits of XCR0.
uint64_t xsave_components(const CpuFeatures&);
// Their names, comma separated.
std::string xsave_names(uint64_t components);
// Of those that `home` has, the ones that hold registers which `node` lacks.
uint64_t missing_components(const CpuFeatures& home, const CpuFeatures& node);
// XSTATE_BV. A state that is too short for it has the legacy components only.
uint64_t components_in_use(View state);

// Where a CPU keeps each component in the standard format, which ptrace and signal frames use.
class XsaveLayout {
public:
    XsaveLayout() = default;
    explicit XsaveLayout(const CpuFeatures&);
    // The same, with the components that the CPU lacks appended. Images travel in home's extended layout.
    [[nodiscard]] XsaveLayout extended() const;
    [[nodiscard]] XsaveLayout only(uint64_t components) const;

    [[nodiscard]] uint64_t components() const { return components_; }
    [[nodiscard]] size_t bytes() const;
    // Fails if a component is in use that this layout lacks, unless it is `dispensable`.
    [[nodiscard]] Result<Bytes> convert(View state, const XsaveLayout& from, uint64_t dispensable) const;

    bool operator==(const XsaveLayout&) const = default;

private:
    uint64_t components_ = 3;
    std::array<uint32_t, 20> offsets_{};
};

// Converts each thread's state. Of the new layout it keeps the components in `always` and those in use.
Status convert_vector_states(Image&, const XsaveLayout& from, const XsaveLayout& to, uint64_t always);

}  // namespace omx
