#include "loader/dump/handler_frames.h"

#include <sys/uio.h>

#include <algorithm>
#include <csignal>

namespace omx {
namespace {

// The part of the kernel's struct rt_sigframe that is on the stack below the vector registers.
struct HandlerFrame {
    AddressRange alternate_stack() const { return {stack_start, stack_start + stack_bytes}; }
    bool is_plausible_at(uint64_t address) const {
        constexpr uint16_t kUserCodeSegment = 0x33;
        constexpr uint64_t kMostToVectors = 4096;
        return static_cast<uint16_t>(registers[REG_CSGSFS]) == kUserCodeSegment && vectors - address < kMostToVectors;
    }

    uint64_t stack_start, stack_flags, stack_bytes;
    InterruptedRegisters registers;
    uint64_t vectors;
};

bool contains(const AddressRange& range, uint64_t address) { return range.start <= address && address < range.end; }

bool is_main_stack(const Region& region) { return region.kind == RegionKind::stack; }
bool is_main_stack(const MapsEntry& mapping) { return mapping.path == "[stack]"; }

// Other stacks than the main one may be small parts of a huge mapping.
template <class Mapping>
uint64_t end_of_stack(const std::vector<Mapping>& regions, uint64_t pointer) {
    constexpr uint64_t kMostBytes = 8 << 20;
    auto region = std::ranges::upper_bound(regions, pointer, {}, &Mapping::end);
    if (region == regions.end() || region->start > pointer) return pointer;
    return is_main_stack(*region) ? region->end : std::min(region->end, pointer + kMostBytes);
}

// Innermost first.
std::vector<HandlerFrame> frames_in(HomePid pid, AddressRange stack) {
    constexpr size_t kPieceBytes = 64 << 10;
    std::vector<HandlerFrame> frames;
    Bytes piece(kPieceBytes + sizeof(HandlerFrame));
    for (uint64_t start = stack.start & ~uint64_t{7}; start < stack.end; start += kPieceBytes) {
        size_t wanted = std::min<uint64_t>(piece.size(), stack.end - start);
        iovec ours{piece.data(), wanted}, its{reinterpret_cast<void*>(start), wanted};
        auto bytes = static_cast<size_t>(std::max<ssize_t>(0, process_vm_readv(pid.value, &ours, 1, &its, 1, 0)));
        for (size_t at = 0; at < kPieceBytes && at + sizeof(HandlerFrame) <= bytes; at += sizeof(uint64_t)) {
            const auto& frame = *reinterpret_cast<const HandlerFrame*>(piece.data() + at);
            if (frame.is_plausible_at(start + at)) frames.push_back(frame);
        }
    }
    return frames;
}

// Those on the stack in use and, if that is an alternate stack, on the one that the thread has left for it.
std::vector<HandlerFrame> frames_of(HomePid pid, const auto& regions, uint64_t pointer) {
    auto frames = frames_in(pid, {pointer, end_of_stack(regions, pointer)});
    auto entry = std::ranges::find_if(frames, [&](const HandlerFrame& frame) {
        return contains(frame.alternate_stack(), pointer) &&
               !contains(frame.alternate_stack(), frame.registers[REG_RSP]);
    });
    if (entry == frames.end()) return frames;
    uint64_t former = entry->registers[REG_RSP];
    frames.erase(entry + 1, frames.end());
    std::ranges::copy(frames_in(pid, {former, end_of_stack(regions, former)}), std::back_inserter(frames));
    return frames;
}

}  // namespace

// The frame of a handler that has returned may still lie in an unused buffer, but the thread has its mask again. With
// SA_NODEFER the mask tells nothing, so then every frame counts.
bool has_handler_over(HomePid pid, const Image& image, const Vdsos& vdsos) {
    bool masks_tell = std::ranges::none_of(image.actions, [](auto& action) { return action.flags & SA_NODEFER; });
    return std::ranges::any_of(image.threads, [&](const ThreadState& thread) {
        if (masks_tell && !thread.blocked) return false;
        return std::ranges::any_of(frames_of(pid, image.regions, thread.regs.rsp), [&](const HandlerFrame& frame) {
            uint64_t returns_to = frame.registers[REG_RIP];
            bool has_returned = masks_tell && frame.registers[REG_OLDMASK] == thread.blocked;
            return !has_returned && (contains(vdsos.machines, returns_to) || contains(vdsos.ours, returns_to));
        });
    });
}

std::vector<InterruptedRegisters> interrupted_by_handlers(HomeTid tid, const std::vector<MapsEntry>& maps,
                                                          uint64_t stack) {
    auto frames = frames_of(HomePid(tid.value), maps, stack);
    std::vector<InterruptedRegisters> saved(frames.size());
    std::ranges::transform(frames, saved.begin(), &HandlerFrame::registers);
    return saved;
}

}  // namespace omx
