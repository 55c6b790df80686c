#include "loader/image/cpu_needs.h"

#include <algorithm>

#include "loader/image/vector_state.h"

namespace omx {

std::string essentials_missing(const CpuFeatures& set, const CpuFeatures& node) {
    auto components = missing_components(set, node);
    auto names = components ? xsave_names(components) : "";
    // A CPU without these runs LZCNT and TZCNT as BSR and BSF, which give other results.
    for (const char* name : {"abm", "bmi1"})
        if (has_feature(set, name) && !has_feature(node, name))
            names += (names.empty() ? "" : ", ") + std::string(name);
    return names;
}

std::string used_features_beyond(const CpuFeatures& node, const CpuFeatures& home) {
    // No common library chooses code by these. Some are obsolete, and the others serve kernels or persistent memory.
    constexpr std::string_view kHarmless =
        "-sse4a,-mmxext,-misalignsse,-fxsr_opt,-3dnow,-3dnowext,-3dnowprefetch,-prefetchwt1,-tbm,-lwp,-mwaitx,-clzero,"
        "-rdpru,-mcommit,-mpx,-xstate:bndregs,-xstate:bndcsr,-rdpid,-clflushopt,-clwb,-movdiri,-movdir64b,-user_msr";
    auto selected = node;
    std::ignore = change_features(selected, kHarmless);
    return features_beyond(selected, home);
}

std::string features_exposed(const CpuFeatures& node, const CpuFeatures& home) {
    return has_feature(node, "cpuid_fault") ? "" : used_features_beyond(node, home);
}

// The dynamic linker saves all registers in a buffer that it has sized at the start. Only XSAVEC skips unused ones.
Status check_register_saving(const CpuFeatures& node, const CpuFeatures& home) {
    constexpr uint64_t kSavedByLinker = 0xee | 1 << 19;
    auto more = xsave_components(node) & ~xsave_components(home) & kSavedByLinker;
    if (!more || !has_feature(home, "xsave") || has_feature(home, "xsavec")) return {};
    return fail(
        fmt::format("its CPU has more registers than home's ({}), which programs can skip only if home's has "
                    "xsavec",
                    xsave_names(more)));
}

void CpuNeeds::note_unknown_instruction(const CpuFeatures& node, const CpuFeatures& home) {
    auto lacking = features_without(home, node);
    if (lacking != CpuFeatures{} && !std::ranges::count(suspects_, lacking)) suspects_.push_back(lacking);
}

Status CpuNeeds::check(const CpuFeatures& node, const CpuFeatures& home) const {
    if (auto missing = essentials_missing(set_.value_or(home), node); !missing.empty())
        return fail(fmt::format("the node's CPU lacks features that it may rely on ({})", missing));
    for (const auto& lacking : suspects_)
        if (common_features(lacking, node) == CpuFeatures{})
            return fail(fmt::format("it has used an instruction that the node's CPU lacks (one of {})",
                                    features_beyond(lacking, {})));
    return {};
}

}  // namespace omx
