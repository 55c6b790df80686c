#include "remote/forwarding/island/call_sites.h"
#include "loader/blobs.h"
#include "loader/island/island.h"
#include "remote/base/machine_code.h"
#include <algorithm>

namespace omx {
namespace {

using namespace std::string_view_literals;

// The code on both sides of `syscall`, in which '?' matches any byte, and how many bytes of each side move to the stub. That is
// at most one instruction, which does not depend on its address. The one before the call does not use rcx.
struct SiteShape {
    std::string_view before, behind;
    size_t moved_before, moved_behind;
};

constexpr auto kNumberFromStack = "\x48\x8b\x44\x24?"sv;       // mov N(%rsp), %rax
constexpr auto kNumberFromFrame = "\x48\x8b\x45\x10"sv;        // mov 16(%rbp), %rax
constexpr auto kSixthArgument = "\x4c\x8b\x4c\x24\x08"sv;      // mov 8(%rsp), %r9

constexpr SiteShape kShapes[] = {
    // glibc and Go compare rax or eax with -4096 or -4095.
    {"", "\x48\x3d?\xf0\xff\xff", 0, 6},
    {"", "\x3d?\xf0\xff\xff", 0, 5},
    // The cancellation point of musl, and of glibc since 2.41: mov 16(%rsp), %r9; mov %r11, 8(%rsp); syscall; ret.
    {"\x4c\x8b\x4c\x24\x10\x4c\x89\x5c\x24\x08", "\xc3", 5, 0},
    // What glibc uses instead while a thread cannot be cancelled. It depends on the compiler, and on frame pointers.
    {kNumberFromStack, "\x5b\xc3", 5, 0},                      // pop %rbx; ret
    {kNumberFromStack, "\x48\x83\xc4?\xc3", 5, 0},             // add $N, %rsp; ret
    {kNumberFromFrame, "\xc9\xc3", 4, 1},                      // leave; ret
    {kNumberFromFrame, "\x48\x8b\x5d\xf8\xc9\xc3", 4, 4},      // mov -8(%rbp), %rbx; leave; ret
    {kNumberFromFrame, "\x48\x63\xd0\x3d?\xf0\xff\xff", 4, 3}, // movslq %eax, %rdx; cmp $-4096, %eax
    // What musl uses in a static program without pthread_cancel: mov 8(%rsp), %r9; mov %rcx, %rdx; syscall; ret; padding.
    {"\x4c\x8b\x4c\x24\x08\x48\x89\xca", "\xc3\x66\x0f\x1f\x44", 0, 5},
};

bool matches(char pattern, std::byte code) { return pattern == '?' || static_cast<std::byte>(pattern) == code; }
bool begins_with(View code, std::string_view pattern) {
    return code.size() >= pattern.size() && std::ranges::equal(pattern, code.first(pattern.size()), matches);
}
bool ends_with(View code, std::string_view pattern) {
    return code.size() >= pattern.size() && begins_with(code.last(pattern.size()), pattern);
}

static_assert(std::ranges::all_of(kShapes, [](const SiteShape& shape) {
    return shape.moved_before + CallSite::kCallBytes + shape.moved_behind >= OMX_SITE_JUMP_BYTES &&
           shape.moved_before <= OMX_STUB_START;
}));
static_assert(OMX_SITES * OMX_STUB_BYTES <= OMX_DOORS - OMX_ISLAND_STUBS);
static_assert(OMX_SITES * OMX_DOOR_BYTES <= 256 && (OMX_DOORS & 0xffff) == 0xcc00);

}  // namespace

GuestAddr door_address(unsigned index) { return GuestAddr(OMX_DOORS + uint64_t{OMX_DOOR_BYTES} * index); }
GuestAddr stub_address(unsigned index) { return GuestAddr(OMX_ISLAND_STUBS + uint64_t{OMX_STUB_BYTES} * index); }

std::optional<CallSite> find_site(View code, GuestAddr start, GuestAddr call) {
    uint64_t at = call.value - start.value;
    if (at > code.size() || !begins_with(code.subspan(at), "\x0f\x05")) return std::nullopt;
    View before = code.first(at), behind = code.subspan(at + CallSite::kCallBytes);
    // syscall(3) makes any call there, and the worker remembers where some of them were made.
    if (ends_with(before, kSixthArgument)) return std::nullopt;
    auto shape = std::ranges::find_if(kShapes, [&](auto& s) { return ends_with(before, s.before) && begins_with(behind, s.behind); });
    if (shape == std::end(kShapes)) return std::nullopt;
    auto original = code.subspan(at - shape->moved_before, shape->moved_before + CallSite::kCallBytes + shape->moved_behind);
    CallSite site{call.value - shape->moved_before, call.value, {original.begin(), original.end()}};
    for (uint64_t instruction : {site.call, site.behind_call()})
        if (site.covers(instruction) && Jumps(code, start.value, instruction - 1, 2).any()) return std::nullopt;
    return site;
}

std::optional<CallSite> find_site(GuestMemory& memory, GuestAddr call) {
    GuestAddr start((call.value - std::min(call.value, kSiteSurroundings)) & ~uint64_t{4095});
    Bytes code(call.value - start.value + kSiteSurroundings);
    code.resize(memory.read(start, code));
    return find_site(View(code), start, call);
}

Bytes site_jump(unsigned index) { return Assembler(0).bytes({0xb9}).address(door_address(index).value).bytes({0xff, 0xe1}).take(); }

Bytes site_door(unsigned index, const CallSite& site) {
    return Assembler(door_address(index).value).bytes({0xe9}).distance(stub_address(index).value + OMX_STUB_START - site.lead()).take();
}

Bytes site_stub(unsigned index, const CallSite& site) {
    omx_island_entries entries{};
    std::memcpy(&entries, island_code().data(), sizeof entries);
    Assembler a(stub_address(index).value);
    View original(site.original);
    a.raw(Bytes(OMX_STUB_START - site.lead())).raw(original.first(site.lead()));
    a.bytes({0x83, 0x3c, 0x25}).address(OMX_ISLAND_ON).bytes({0});                        // cmpl $0, on
    a.bytes({0x74, OMX_STUB_CALL - OMX_STUB_START - 10});                               // je   call
    a.bytes({0xf0, 0x0f, 0xba, 0x2c, 0x25}).address(OMX_ISLAND_LOCK).bytes({0});          // lock btsl $0, lock
    a.must_be_at(OMX_STUB_TRIED).bytes({0x72, OMX_STUB_CALL - OMX_STUB_TRIED - 2});     // jc   call
    a.bytes({0xc6, 0x04, 0x25}).address(OMX_ISLAND_SITE).word(static_cast<uint8_t>(index));   // movb $index, site
    a.bytes({0xe9}).distance(entries.common);                                           // jmp  common
    a.must_be_at(OMX_STUB_CALL).raw(original.subspan(site.lead()));                     // call: syscall; done: the rest
    a.bytes({0xff, 0x25}).word(int32_t{0}).word(site.end());                            // jmp  *(behind)
    return a.take();
}

}  // namespace omx
