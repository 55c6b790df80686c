#include "remote/process/start/cpu_difference.h"

#include <cpuid.h>

#include <algorithm>

namespace omx {
namespace {

constexpr uint64_t kAlwaysKept = 7 | kPkruComponent;

}  // namespace

CpuDifference::CpuDifference(const CpuFeatures& node, const CpuFeatures& home)
    : home_(home),
      own_layout_(node),
      home_layout_(home),
      lacking_(features_beyond(home, node)),
      own_components_(xsave_components(node)),
      traps_cpuid_(has_feature(node, "cpuid_fault") && !features_beyond(node, home).empty()),
      is_simulated_(traps_cpuid_ && !has_feature(cpu_features(), "cpuid_fault")) {
    if (own_layout_ != home_layout_) signal_vectors_.emplace(own_layout_, home_layout_);
}

Status CpuDifference::convert_arriving(Image& image) const {
    auto fits = [this](auto& thread) { return !(components_in_use(thread.xstate) & ~own_components_); };
    if (!signal_vectors_ && std::ranges::all_of(image.threads, fits)) return {};
    return convert_vector_states(image, home_layout_.extended(), own_layout_, kAlwaysKept);
}

Status CpuDifference::convert_leaving(Image& image, bool goes_home) const {
    if (!signal_vectors_) return {};
    // The kernel saves what the CPU really has, whatever a test claims.
    return convert_vector_states(image, XsaveLayout(cpu_features()), goes_home ? home_layout_ : home_layout_.extended(),
                                 kAlwaysKept & home_layout_.components());
}

bool CpuDifference::emulate_cpuid(GuestMemory& memory, user_regs_struct& regs) const {
    constexpr uint16_t kCpuid = 0xa20f, kStandIn = 0xa2f4;
    uint16_t code = 0;
    if (!traps_cpuid_ || memory.read(GuestAddr(regs.rip), std::as_writable_bytes(std::span(&code, 1))) != sizeof code ||
        code != (is_simulated_ ? kStandIn : kCpuid))
        return false;
    auto leaf = static_cast<uint32_t>(regs.rax), subleaf = static_cast<uint32_t>(regs.rcx);
    CpuidAnswer answer{};
    __cpuid_count(leaf, subleaf, answer[0], answer[1], answer[2], answer[3]);
    answer = masked_cpuid(leaf, subleaf, answer, home_);
    if (leaf == 0xd && subleaf == 0) {
        // A buffer of this size must do at home and on other nodes, too.
        constexpr uint32_t kWithAvx512 = 2696;
        for (size_t i : {1, 2})
            answer[i] = std::max({answer[i], kWithAvx512, static_cast<uint32_t>(home_layout_.bytes())});
    }
    regs.rax = answer[0], regs.rbx = answer[1], regs.rcx = answer[2], regs.rdx = answer[3];
    regs.rip += sizeof code;
    return true;
}

}  // namespace omx
