#include "loader/vdso/vdso_detours.h"
#include "loader/blobs.h"
#include "loader/os/vdso_symbols.h"
#include <algorithm>
#include <array>

namespace omx {
namespace {

void put(Bytes& code, uint64_t at, const auto& bytes) {
    if (at <= code.size() && sizeof bytes <= code.size() - at) std::memcpy(code.data() + at, &bytes, sizeof bytes);
}

void lead(Bytes& code, uint64_t from, int64_t to) {
    constexpr int64_t kJumpBytes = 5;
    auto distance = static_cast<int32_t>(to - static_cast<int64_t>(from) - kJumpBytes);
    put(code, from, std::byte{0xe9});                                     // jmp rel32
    put(code, from + 1, distance);
}

}  // namespace

Bytes vdso_with_detours(View machines, uint64_t ours_below) {
    Bytes copy(machines.begin(), machines.end());
    for (auto name : {"__vdso_clock_gettime", "__vdso_gettimeofday", "__vdso_time", "__vdso_clock_getres",
                      "__vdso_getcpu"}) {
        auto theirs = vdso_symbol(machines, name), ours = vdso_symbol(our_vdso(), name);
        if (theirs && ours) lead(copy, *theirs, static_cast<int64_t>(*ours) - static_cast<int64_t>(ours_below));
    }
    // Its state is in pages that the kernel fills in its own way, so it becomes the system call. The query for the size of that
    // state has ~0 as its fifth argument. Invalid flags make it fail, and the caller then uses the system call itself.
    // The kernel aligns its functions to 16 bytes.
    constexpr std::array<unsigned char, 16> kGetrandom{
        0x49, 0xff, 0xc0,             // inc %r8
        0x75, 0x03,                   // jnz 1f
        0x83, 0xca, 0xff,             // or $-1, %edx
        0xb8, 0x3e, 0x01, 0, 0,       // 1: mov $SYS_getrandom, %eax
        0x0f, 0x05, 0xc3};            // syscall; ret
    if (auto theirs = vdso_symbol(machines, "__vdso_getrandom")) put(copy, *theirs, kGetrandom);
    return copy;
}

std::optional<uint64_t> find_detour(View copy, uint64_t ours_below, std::string_view name) {
    const auto theirs = vdso_symbol(copy, name), ours = vdso_symbol(our_vdso(), name);
    if (!theirs || !ours) return std::nullopt;
    Bytes led(copy.begin(), copy.end());
    lead(led, *theirs, static_cast<int64_t>(*ours) - static_cast<int64_t>(ours_below));
    return std::ranges::equal(led, copy) ? theirs : std::nullopt;
}

}  // namespace omx
