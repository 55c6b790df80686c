#include "loader/image/signal_vectors.h"

#include <sys/ucontext.h>

namespace omx {
namespace {

// The kernel's rt_sigframe is a return address, a ucontext and a siginfo. The vector state lies above it.
constexpr size_t kContextAt = 8, kFrameBytes = 440, kPointerAt = offsetof(ucontext_t, uc_mcontext.fpregs);
constexpr size_t kDescriptionAt = 464, kLeastFrameBytes = 576, kMostFrameBytes = 16384;
constexpr uint32_t kMagic1 = 0x46505853, kMagic2 = 0x46505845, kInNodesLayout = 0x6f6d7873;
constexpr uint64_t kUpToAvx = 7;

// The kernel's _fpx_sw_bytes. It accepts a state that is smaller than its room, and ignores `mark`.
struct Description {
    uint32_t magic = kMagic1, room = 0;
    uint64_t components = 0;
    uint32_t bytes = 0, mark = 0;
};

struct SavedState {
    uint64_t address = 0;
    Description description;
    Bytes bytes;
};

// None if the frame has no XSAVE state, which every CPU reads alike.
std::optional<SavedState> read_state(GuestMemory& memory, uint64_t context) {
    SavedState state;
    auto& told = state.description;
    if (!read_object(memory, context + kPointerAt, state.address) ||
        !read_object(memory, state.address + kDescriptionAt, told) || told.magic != kMagic1 ||
        told.bytes < kLeastFrameBytes || told.bytes > kMostFrameBytes)
        return std::nullopt;
    state.bytes.resize(told.bytes);
    if (memory.read(GuestAddr(state.address), state.bytes) != told.bytes) return std::nullopt;
    return state;
}

// With the description and the final magic number. It is as small as the registers in use allow.
Result<Bytes> convert(const SavedState& state, const XsaveLayout& from, const XsaveLayout& to) {
    auto layout = to.only(components_in_use(state.bytes) | kUpToAvx);
    auto converted = layout.convert(state.bytes, from, kPkruComponent);
    if (!converted) return converted;
    auto bytes = static_cast<uint32_t>(converted->size());
    Description told{.room = std::max<uint32_t>(state.description.room, bytes + sizeof kMagic2),
                     .components = layout.components(),
                     .bytes = bytes};
    std::memcpy(converted->data() + kDescriptionAt, &told, sizeof told);
    Writer(*converted).put(kMagic2);
    return converted;
}

bool move_down(GuestMemory& memory, user_regs_struct& regs, SavedState& state, uint64_t distance) {
    std::array<std::byte, kFrameBytes> frame{};
    uint64_t moved = state.address - distance;
    if (!read_object(memory, regs.rsp, frame) || memory.writable(GuestAddr(regs.rsp - distance), distance) != distance)
        return false;
    std::memcpy(&frame[kContextAt + kPointerAt], &moved, sizeof moved);
    if (!write_object(memory, regs.rsp - distance, frame)) return false;
    regs.rsp -= distance, regs.rsi -= distance, regs.rdx -= distance;
    state.address = moved;
    return true;
}

}  // namespace

bool SignalVectors::on_entry(GuestMemory& memory, user_regs_struct& regs) const {
    constexpr uint64_t kAlignment = 64;
    auto state = read_state(memory, regs.rsp + kContextAt);
    if (!state) return true;
    auto converted = convert(*state, node_, home_);
    uint64_t lacking = converted ? converted->size() - std::min<size_t>(converted->size(), state->description.room) : 0;
    if (converted && (!lacking || move_down(memory, regs, *state, (lacking + kAlignment - 1) & ~(kAlignment - 1))))
        return memory.write(GuestAddr(state->address), *converted) == converted->size();
    write_object(memory, state->address + kDescriptionAt + offsetof(Description, mark), kInNodesLayout);
    return false;
}

SignalVectors::Return SignalVectors::on_return(GuestMemory& memory, uint64_t stack) const {
    auto state = read_state(memory, stack);
    if (!state) return Return::converted;
    if (state->description.mark == kInNodesLayout) return Return::was_kept;
    auto converted = convert(*state, home_, node_);
    if (!converted || converted->size() > state->description.room) return Return::needs_home;
    memory.write(GuestAddr(state->address), *converted);
    return Return::converted;
}

}  // namespace omx
