#include "remote/fastpath/call_sites.h"
#include "loader/blobs.h"
#include "loader/island/island.h"
#include "remote/base/machine_code.h"

namespace omx {
namespace {

constexpr uint8_t kSyscall[] = {0x0f, 0x05};
constexpr uint8_t kSixthArgument[] = {0x4c, 0x8b, 0x4c, 0x24, 0x08};       // mov 8(%rsp), %r9
// cmp $-4096, %rax and cmp $-4095, %rax; and the same of %eax, where a result has no more bits.
constexpr uint8_t kCompare[2][6] = {{0x48, 0x3d, 0x00, 0xf0, 0xff, 0xff}, {0x48, 0x3d, 0x01, 0xf0, 0xff, 0xff}};
constexpr uint8_t kShortCompare[2][5] = {{0x3d, 0x00, 0xf0, 0xff, 0xff}, {0x3d, 0x01, 0xf0, 0xff, 0xff}};

static_assert(OMX_SITES * OMX_STUB_BYTES <= OMX_DOORS - OMX_ISLAND_STUBS);
static_assert(OMX_SITES * OMX_DOOR_BYTES <= 256 && (OMX_DOORS & 0xffff) == 0xcc00);

}  // namespace

GuestAddr door_address(unsigned index) { return GuestAddr(OMX_DOORS + uint64_t{OMX_DOOR_BYTES} * index); }
GuestAddr stub_address(unsigned index) { return GuestAddr(OMX_ISLAND_STUBS + uint64_t{OMX_STUB_BYTES} * index); }

size_t site_bytes(View comparison) {
    auto is = [&](const auto& pattern) {
        return comparison.size() >= sizeof pattern && std::memcmp(comparison.data(), pattern, sizeof pattern) == 0;
    };
    if (is(kCompare[0]) || is(kCompare[1])) return sizeof kSyscall + sizeof kCompare[0];
    if (is(kShortCompare[0]) || is(kShortCompare[1])) return sizeof kSyscall + sizeof kShortCompare[0];
    return 0;
}

size_t can_be_rewritten(View code, GuestAddr start, GuestAddr site) {
    if (site.value < start.value || site.value - start.value + OMX_SITE_BYTES > code.size()) return 0;
    View at = code.subspan(site.value - start.value);
    if (std::memcmp(at.data(), kSyscall, sizeof kSyscall) != 0) return 0;
    // syscall(3) makes any call there, and the worker remembers where some of them were made.
    View before = code.first(site.value - start.value);
    if (before.size() >= sizeof kSixthArgument && std::memcmp(at.data() - sizeof kSixthArgument, kSixthArgument, sizeof kSixthArgument) == 0)
        return 0;
    auto bytes = site_bytes(at.subspan(sizeof kSyscall));
    // A jump into it can only be meant for the comparison.
    return bytes && !Jumps(code, start.value, site.value + 1, sizeof kSyscall).any() ? bytes : 0;
}

Bytes site_jump(unsigned index, size_t bytes) {
    auto jump = Assembler(0).bytes({0xb9}).address(door_address(index).value).bytes({0xff, 0xe1, 0x90}).take();
    jump.resize(bytes);
    return jump;
}

Bytes site_door(unsigned index) {
    return Assembler(door_address(index).value).bytes({0xe9}).distance(stub_address(index).value).take();
}

Bytes site_stub(unsigned index, GuestAddr site, View original) {
    omx_island_entries entries{};
    std::memcpy(&entries, island_code().data(), sizeof entries);
    Assembler a(stub_address(index).value);
    a.bytes({0x83, 0x3c, 0x25}).address(OMX_ISLAND_ON).bytes({0});                        // cmpl $0, on
    a.bytes({0x74, OMX_STUB_CALL - 10});                                                // je   call
    a.bytes({0xf0, 0x0f, 0xba, 0x2c, 0x25}).address(OMX_ISLAND_LOCK).bytes({0});          // lock btsl $0, lock
    a.must_be_at(OMX_STUB_TRIED).bytes({0x72, OMX_STUB_CALL - OMX_STUB_TRIED - 2});     // jc   call
    a.bytes({0xc7, 0x04, 0x25}).address(OMX_ISLAND_SITE).word(index);                     // movl $index, site
    a.bytes({0xe9}).distance(entries.common);                                           // jmp  common
    a.must_be_at(OMX_STUB_CALL).bytes({0x0f, 0x05});                                    // call: syscall
    a.must_be_at(OMX_STUB_DONE).raw(original.subspan(2));                               // done: cmp
    if (original.size() < OMX_SITE_BYTES) a.bytes({0x90});                              // nop
    a.bytes({0xff, 0x25}).word(int32_t{0}).word(site.value + original.size());          // jmp  *(behind)
    return a.take();
}

}  // namespace omx
