#include "loader/image/vector_state.h"

#include <algorithm>

#include "loader/image/protection_keys.h"
#include "loader/os/cpu.h"

namespace omx {
namespace {

// Where XCR0 is in CpuFeatures.
constexpr size_t kXcr0Word = 9;
// ptrace puts the source's XCR0 at the first offset. The second one is XSTATE_BV, the components in use.
constexpr size_t kEnabledAt = 464, kInUseAt = 512, kLeastBytes = 576;
constexpr uint64_t kLegacy = 3;
constexpr size_t kMostBytes = 16384;

struct Component {
    unsigned number;
    uint32_t bytes, usual_offset;
};
constexpr Component kComponents[] = {{2, 256, 576},   {3, 64, 960}, {4, 64, 1024},  {5, 64, 1088},    {6, 512, 1152},
                                     {7, 1024, 1664}, {9, 8, 2688}, {17, 64, 2752}, {18, 8192, 2816}, {19, 128, 960}};

bool has(uint64_t components, const Component& component) { return components >> component.number & 1; }

void put_word(Bytes& state, size_t at, uint64_t word) { std::memcpy(state.data() + at, &word, sizeof word); }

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
    return xsave_components(home) & ~xsave_components(node) & ~(kPkruComponent | kMpx);
}

uint64_t components_in_use(View state) {
    return state.size() < kLeastBytes ? kLegacy : Reader(state.subspan(kInUseAt)).get<uint64_t>();
}

XsaveLayout::XsaveLayout(const CpuFeatures& cpu) {
    constexpr unsigned kTileConfig = 17, kTileData = 18;
    for (const auto& each : kComponents) {
        if (!has(xsave_components(cpu), each)) continue;
        // The tile configuration lies just before the tiles. The offsets come from a peer, and may be anything.
        uint32_t told =
            each.number == kTileConfig ? xsave_offset(cpu, kTileData) - each.bytes : xsave_offset(cpu, each.number);
        offsets_[each.number] = told >= kLeastBytes && told <= kMostBytes - each.bytes ? told : each.usual_offset;
        components_ |= uint64_t{1} << each.number;
    }
}

XsaveLayout XsaveLayout::extended() const {
    auto all = *this;
    for (const auto& each : kComponents) {
        if (has(components_, each)) continue;
        all.offsets_[each.number] = static_cast<uint32_t>(all.bytes());
        all.components_ |= uint64_t{1} << each.number;
    }
    return all;
}

XsaveLayout XsaveLayout::only(uint64_t components) const {
    auto part = *this;
    part.components_ &= components | kLegacy;
    for (const auto& each : kComponents)
        if (!has(components, each)) part.offsets_[each.number] = 0;
    return part;
}

size_t XsaveLayout::bytes() const {
    size_t end = kLeastBytes;
    for (const auto& each : kComponents)
        if (has(components_, each)) end = std::max<size_t>(end, offsets_[each.number] + each.bytes);
    return end;
}

Result<Bytes> XsaveLayout::convert(View state, const XsaveLayout& from, uint64_t dispensable) const {
    if (state.size() < kLeastBytes) return fail("its vector state is cut short");
    uint64_t in_use = components_in_use(state), kept = in_use & components_ & from.components_;
    if (auto missing = in_use & ~kept & ~dispensable)
        return fail(fmt::format("it uses registers that the other CPU lacks ({})", xsave_names(missing)));
    Bytes converted(bytes());
    std::ranges::copy(state.first(kEnabledAt), converted.begin());
    put_word(converted, kEnabledAt, components_);
    put_word(converted, kInUseAt, kept);
    for (const auto& each : kComponents) {
        if (!has(kept, each)) continue;
        if (from.offsets_[each.number] + each.bytes > state.size()) return fail("its vector state is cut short");
        std::memcpy(&converted[offsets_[each.number]], &state[from.offsets_[each.number]], each.bytes);
    }
    return converted;
}

Status convert_vector_states(Image& image, const XsaveLayout& from, const XsaveLayout& to, uint64_t always) {
    uint64_t dispensable = uses_protection_keys(image) ? 0 : kPkruComponent;
    for (auto& thread : image.threads) {
        if (thread.xstate.empty()) continue;
        auto wanted = always | (components_in_use(thread.xstate) & ~dispensable);
        thread.xstate = OMX_VALUE(to.only(wanted).convert(thread.xstate, from, dispensable));
    }
    return {};
}

}  // namespace omx
