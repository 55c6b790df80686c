// How this node's CPU differs from a job's home's, and what hides that from the guests (docs/admin/cpus.md).
#pragma once
#include "loader/image/signal_vectors.h"
#include "loader/os/cpu.h"

namespace omx {

class CpuDifference {
public:
    CpuDifference() = default;
    // `node` may differ from this CPU's real features in tests.
    CpuDifference(const CpuFeatures& node, const CpuFeatures& home);

    // The names of home's features that this CPU lacks.
    [[nodiscard]] const std::string& lacking() const { return lacking_; }

    Status convert_arriving(Image&) const;
    // Only another node can take registers that home lacks.
    Status convert_leaving(Image&, bool goes_home) const;
    // Null if both have the same layout.
    [[nodiscard]] const SignalVectors* signal_vectors() const { return signal_vectors_ ? &*signal_vectors_ : nullptr; }

    [[nodiscard]] bool traps_cpuid() const { return traps_cpuid_ && !is_simulated_; }
    // At a general protection fault. True if the instruction was a trapped CPUID, which the registers are past now.
    bool emulate_cpuid(GuestMemory&, user_regs_struct&) const;

private:
    CpuFeatures home_{};
    XsaveLayout own_layout_, home_layout_;
    std::optional<SignalVectors> signal_vectors_;
    std::string lacking_;
    uint64_t own_components_ = 0;
    bool traps_cpuid_ = false;
    bool is_simulated_ = false;  // Tests: the CPU cannot fault CPUID, and HLT with its second byte stands for it.
};

}  // namespace omx
