#include <doctest/doctest.h>
#include <sys/syscall.h>

#include "protocol/base/kernel_abi.h"
#include "supervisor/process/tripwires/announced_calls.h"
#include "supervisor/process/tripwires/prologue.h"

using namespace omx;

namespace {
std::vector<uint8_t> moved_by(uint64_t distance, const std::vector<uint8_t>& code) {
    std::vector<uint8_t> moved;
    for (auto byte : move_prologue(std::as_bytes(std::span(code)), 0x1000, 0x1000 + distance).value_or(Bytes()))
        moved.push_back(std::to_integer<uint8_t>(byte));
    return moved;
}
}  // namespace

TEST_CASE("a prologue moves in whole instructions, and keeps its operands") {
    CHECK(moved_by(16, {0x55, 0x48, 0x89, 0xe5, 0x48, 0x83, 0xec, 0x10, 0xc3}).size() == 8);
    CHECK(moved_by(16, {0x64, 0x8b, 0x04, 0x25, 0x18, 0, 0, 0, 0xc3}).size() == 8);
    CHECK(moved_by(16, {0x31, 0xc0, 0x0f, 0x05, 0x48, 0x3d, 0, 0xf0, 0xff, 0xff, 0xc3}).size() == 10);
    CHECK(moved_by(16, {0x80, 0x3d, 0x30, 0, 0, 0, 7, 0xc3}) == std::vector<uint8_t>{0x80, 0x3d, 0x20, 0, 0, 0, 7});
}

TEST_CASE("a prologue stays if it has a jump or a breakpoint, is cut off, or would lose its operand") {
    CHECK(moved_by(16, {0x85, 0xc0, 0x74, 0x10, 0x55, 0x55}).empty());
    CHECK(moved_by(16, {0xcc, 0x55, 0x55, 0x55, 0x55}).empty());
    CHECK(moved_by(16, {0x55, 0x48, 0x8b, 0x05, 0, 0}).empty());
    CHECK(moved_by(uint64_t{3} << 30, {0x80, 0x3d, 0, 0, 0, 0, 0}).empty());
}

TEST_CASE("a fortified read with a call of its own is found, and can jump to read only without a frame") {
    auto find = [](const std::vector<uint8_t>& code) { return find_own_read(std::as_bytes(std::span(code))); };
    const auto plain = find({0x48, 0x39, 0xca, 0x77, 0x2b, 0x31, 0xc0, 0x0f, 0x05}).value_or(OwnRead());
    CHECK((plain.at == 5 && plain.is_tail_call));
    const auto framed = find({0x55, 0x48, 0x39, 0xca, 0x77, 0x2b, 0x31, 0xc0, 0x0f, 0x05}).value_or(OwnRead());
    CHECK((framed.at == 6 && !framed.is_tail_call));
    CHECK_FALSE(find({0x48, 0x39, 0xd1, 0x72, 0x05, 0xe9, 0x86, 0x11, 0xfe, 0xff}).has_value());
}

TEST_CASE("an announced call outlasts the calls of a handler") {
    constexpr uint64_t kStack = 0x9000, kInHandler = kStack - 1100;
    const HomeTid tid(7);
    AnnouncedCalls calls;
    calls.add(tid, kStack);
    calls.on_call_end(tid, SYS_rt_sigreturn, kStack, -EINTR);  // The call has not begun, so rax means nothing.
    calls.on_call_end(tid, SYS_wait4, kStack - 40, -abi::kErestartNoIntr);
    calls.add(tid, kInHandler);
    calls.on_call_end(tid, SYS_wait4, kInHandler, 0);
    calls.on_call_end(tid, SYS_rt_sigreturn, kStack - 40, SYS_wait4);
    CHECK(calls.has(tid));
    SUBCASE("until it returns") { calls.on_call_end(tid, SYS_wait4, kStack - 40, 8); }
    SUBCASE("until a handler ends it") { calls.on_call_end(tid, SYS_rt_sigreturn, kStack - 40, -EINTR); }
    CHECK_FALSE(calls.has(tid));
}
