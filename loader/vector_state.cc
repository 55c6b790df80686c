#include "loader/vector_state.h"

#include <cpuid.h>

#include "loader/os/cpu.h"
#include "loader/image/protection_keys.h"

namespace omx {
namespace {

// Where XCR0 is in CpuFeatures.
constexpr size_t kXcr0Word = 9;
// ptrace puts the source's XCR0 at the first offset. The second one is XSTATE_BV, the components in use.
constexpr size_t kEnabledAt = 464, kInUseAt = 512, kLeastBytes = 576;
// The kernel sets PKRU for every process, but it means something only to one that has protection keys.
constexpr uint64_t kPkru = 1 << 9;

uint64_t word_at(const Bytes& state, size_t at) { return Reader(View(state).subspan(at)).get<uint64_t>(); }

void keep_bits(Bytes& state, size_t at, uint64_t mask) {
    uint64_t word = word_at(state, at) & mask;
    std::memcpy(state.data() + at, &word, sizeof word);
}

}  // namespace

uint64_t xsave_components(const CpuFeatures& cpu) { return uint64_t{cpu[kXcr0Word + 1]} << 32 | cpu[kXcr0Word]; }

std::string xsave_names(uint64_t components) {
    CpuFeatures only{};
    only[kXcr0Word] = static_cast<uint32_t>(components);
    only[kXcr0Word + 1] = static_cast<uint32_t>(components >> 32);
    auto names = features_beyond(only, {});
    return names.empty() ? fmt::format("xstate {:#x}", components) : names;
}

uint64_t missing_components(const CpuFeatures& home, const CpuFeatures& node) {
    constexpr uint64_t kMpx = 3 << 3;  // No current compiler or kernel supports it.
    return xsave_components(home) & ~xsave_components(node) & ~(kPkru | kMpx);
}

Status fit_vector_state(Image& image, uint64_t components, size_t max_bytes) {
    uint64_t dispensable = uses_protection_keys(image) ? 0 : kPkru;
    for (auto& thread : image.threads) {
        auto& state = thread.xstate;
        if (state.size() < kLeastBytes) continue;
        if (auto missing = word_at(state, kInUseAt) & ~components & ~dispensable)
            return fail(fmt::format("it uses registers that this node's CPU lacks ({})", xsave_names(missing)));
        keep_bits(state, kInUseAt, components);
        keep_bits(state, kEnabledAt, components);
        state.resize(std::min(state.size(), std::max(max_bytes, kLeastBytes)));
    }
    return {};
}

size_t own_xsave_bytes() {
    static const size_t bytes = [] {
        uint32_t eax = 0, size = 0, ecx = 0, edx = 0;
        return __get_cpuid_count(0xd, 0, &eax, &size, &ecx, &edx) ? size_t{size} : kLeastBytes;
    }();
    return bytes;
}

}  // namespace omx
