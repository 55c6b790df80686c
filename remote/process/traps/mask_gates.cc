#include "remote/process/traps/mask_gates.h"
#include "remote/base/machine_code.h"
#include "protocol/base/masks.h"
#include <cstddef>
#include <sys/syscall.h>

namespace omx {
namespace {

constexpr uint8_t kNumber[] = {0xb8, 0x0e, 0x00, 0x00, 0x00};         // mov $14, %eax
constexpr uint8_t kAddress[] = {0x48, 0x8d, 0x35};                     // lea ...(%rip), %rsi
constexpr uint8_t kSyscall[] = {0x0f, 0x05};
constexpr size_t kAddressBytes = sizeof kAddress + 4, kJumpBytes = 7;
constexpr uint64_t kCalled = 60, kFallCalled = 7;                      // behind the system call, in a gate and its fall
static_assert(sizeof kNumber + sizeof kSyscall == kJumpBytes);
static_assert(OMX_GATE_FALLS + OMX_GATES_MOST * OMX_GATE_FALL_BYTES <= OMX_ISLAND_STUBS);

// `at` may lie in front of it: then it is very great.
bool is(View code, uint64_t at, std::span<const uint8_t> bytes) {
    return at <= code.size() && bytes.size() <= code.size() - at && std::memcmp(code.data() + at, bytes.data(), bytes.size()) == 0;
}

}  // namespace

GuestAddr gate_address(unsigned index) { return GuestAddr(OMX_GATES + uint64_t{OMX_GATE_BYTES} * index); }
GuestAddr fall_address(unsigned index) { return GuestAddr(OMX_GATE_FALLS + uint64_t{OMX_GATE_FALL_BYTES} * index); }

std::optional<MaskSite> mask_site(View code, GuestAddr start, GuestAddr behind) {
    if (behind.value < start.value + kJumpBytes || behind.value - start.value > code.size()) return std::nullopt;
    uint64_t end = behind.value - start.value;
    if (!is(code, end - sizeof kSyscall, kSyscall)) return std::nullopt;
    MaskSite site;
    uint64_t at = end - kJumpBytes;
    if (!is(code, at, kNumber)) {
        at -= kAddressBytes;
        if (!is(code, at, kNumber) || !is(code, at + sizeof kNumber, kAddress)) return std::nullopt;
        int32_t distance;
        std::memcpy(&distance, code.data() + at + sizeof kNumber + sizeof kAddress, sizeof distance);
        site.constant = GuestAddr(behind.value - sizeof kSyscall + static_cast<uint64_t>(int64_t{distance}));
    }
    site.start = start + at;
    auto original = code.subspan(at, end - at);
    site.original.assign(original.begin(), original.end());
    if (Jumps(code, start.value, site.start.value, site.original.size()).any()) return std::nullopt;
    return site;
}

Bytes gate_jump(unsigned index) {
    return Assembler(0).bytes({0xb9}).address(gate_address(index).value).bytes({0xff, 0xe1}).take();   // mov $gate, %ecx; jmp *%rcx
}

Bytes gate(unsigned index, const MaskSite& site) {
    constexpr uint64_t kFall = 74;
    constexpr auto to = [](uint64_t from, uint64_t where) { return static_cast<uint8_t>(where - from); };
    Assembler a(gate_address(index).value);
    if (site.constant) a.bytes({0x48, 0xbe}).word(site.constant->value);                // movabs $constant, %rsi
    else a.bytes({0x66, 0x2e, 0x0f, 0x1f, 0x84, 0, 0, 0, 0, 0});                        // nop
    a.bytes({0x83, 0x3c, 0x25}).address(OMX_ISLAND_DATA + offsetof(omx_island_data, gates_open)).bytes({0});   // cmpl $0, gates_open
    a.bytes({0x74, to(20, kFall)});                                                     // je   fall
    a.bytes({0x48, 0x85, 0xf6, 0x74, to(25, kFall)});                                   // test %rsi, %rsi; je fall
    a.bytes({0x83, 0xff, SIG_UNBLOCK, 0x74, to(30, kFall)});                            // cmp  $SIG_UNBLOCK, %edi; je fall
    a.bytes({0x48, 0x8b, 0x0e});                                                        // mov  (%rsi), %rcx
    a.bytes({0x48, 0x3b, 0x0c, 0x25}).address(OMX_ISLAND_DATA + offsetof(omx_island_data, gate_mask));   // cmp gate_mask, %rcx
    a.bytes({0x74, to(43, 53)});                                                        // je   call
    a.bytes({0x48, 0x0f, 0xba, 0xe9, kChangesIds - 1});                                 // bts  $32, %rcx
    a.bytes({0x48, 0xff, 0xc1, 0x75, to(53, kFall)});                                   // inc  %rcx; jne fall
    a.must_be_at(53).bytes({0xb8, SYS_rt_sigprocmask, 0, 0, 0, 0x0f, 0x05});            // call: mov $14, %eax; syscall
    a.must_be_at(kCalled).bytes({0xff, 0x25}).word(int32_t{0}).word(site.end().value);  // jmp  *(behind)
    a.must_be_at(kFall).bytes({0xe9}).distance(fall_address(index).value);              // fall: jmp …
    return a.take();
}

Bytes gate_fall(unsigned index, const MaskSite& site) {
    return Assembler(fall_address(index).value).bytes({0xb8, SYS_rt_sigprocmask, 0, 0, 0, 0x0f, 0x05})
        .must_be_at(kFallCalled).bytes({0xff, 0x25}).word(int32_t{0}).word(site.end().value).take();
}

std::optional<AtGate> at_gate(unsigned index, uint64_t rip) {
    uint64_t in_gate = rip - gate_address(index).value, in_fall = rip - fall_address(index).value;
    if (in_gate < OMX_GATE_BYTES) return in_gate == kCalled ? AtGate::behind : AtGate::before;
    if (in_fall < OMX_GATE_FALL_BYTES) return in_fall == kFallCalled ? AtGate::behind : AtGate::before;
    return std::nullopt;
}

bool in_gates(uint64_t rip) { return rip >= OMX_GATES && rip < OMX_ISLAND_STUBS; }

}  // namespace omx
