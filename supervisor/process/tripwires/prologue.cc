#include "supervisor/process/tripwires/prologue.h"

#include <algorithm>
#include <array>
#include <cstring>
#include <utility>

namespace omx {
namespace {

struct Instruction {
    size_t bytes = 0;
    size_t distance_at = 0;  // Of an operand that is relative to rip, if it has one.
};

unsigned byte_at(View code, size_t at) { return at < code.size() ? std::to_integer<unsigned>(code[at]) : 0; }

// `at` is the place of the ModRM byte.
Instruction with_operand(View code, size_t at, size_t immediate_bytes) {
    const unsigned mode = byte_at(code, at) >> 6, base = byte_at(code, at) & 7;
    const bool has_index = mode != 3 && base == 4, is_relative = mode == 0 && base == 5;
    const bool is_absolute = mode == 0 && has_index && (byte_at(code, at + 1) & 7) == 5;
    size_t bytes = at + 1 + has_index + immediate_bytes;
    if (mode == 1) bytes += 1;
    if (mode == 2 || is_relative || is_absolute) bytes += 4;
    return {bytes, is_relative ? at + 1 : 0};
}

std::optional<Instruction> decode_instruction(View code) {
    constexpr unsigned kFsPrefix = 0x64, kRex = 0x40, kWideRex = 0x48;
    size_t at = byte_at(code, 0) == kFsPrefix;
    const bool is_wide = (byte_at(code, at) & 0xf8) == kWideRex;
    at += (byte_at(code, at) & 0xf0) == kRex;
    const unsigned opcode = byte_at(code, at++);
    if ((opcode & 0xf8) == 0x50) return Instruction{at};                          // push
    if ((opcode & 0xf8) == 0xb8) return Instruction{at + (is_wide ? 8 : 4)};      // mov of a constant
    if (opcode == 0x0f && byte_at(code, at) == 0x05) return Instruction{at + 1};  // syscall
    switch (opcode) {
        case 0x6a:  // push of a constant
            return Instruction{at + 1};
        case 0x3d:  // cmp with rax
            return Instruction{at + 4};
        case 0x31:  // xor
        case 0x63:  // movslq
        case 0x85:  // test
        case 0x89:  // mov
        case 0x8b:
        case 0x8d:  // lea
            return with_operand(code, at, 0);
        case 0x80:  // arithmetic with a constant
        case 0x83:
            return with_operand(code, at, 1);
        case 0x81:
            return with_operand(code, at, 4);
        default:
            return std::nullopt;
    }
}

bool add_to_distance(std::byte* place, uint64_t difference) {
    int32_t distance = 0;
    std::memcpy(&distance, place, sizeof distance);
    const int64_t sum = distance + static_cast<int64_t>(difference);
    std::memcpy(place, &sum, sizeof distance);
    return std::in_range<int32_t>(sum);
}

}  // namespace

std::optional<Bytes> encode_jump(uint64_t from, uint64_t to) {
    Bytes jump{std::byte{0xe9}, {}, {}, {}, {}};
    return add_to_distance(&jump[1], to - from - kJumpBytes) ? std::optional(jump) : std::nullopt;
}

std::optional<Bytes> move_prologue(View code, uint64_t from, uint64_t to) {
    Bytes moved(code.begin(), code.end());
    size_t at = 0;
    while (at < kJumpBytes) {
        auto next = decode_instruction(code.subspan(at));
        if (!next || at + next->bytes > code.size()) return std::nullopt;
        if (next->distance_at && !add_to_distance(&moved[at + next->distance_at], from - to)) return std::nullopt;
        at += next->bytes;
    }
    moved.resize(at);
    return moved;
}

std::optional<OwnRead> find_own_read(View code) {
    constexpr std::array<uint8_t, 4> kRead{0x31, 0xc0, 0x0f, 0x05};  // xor %eax, %eax; syscall
    auto found = std::ranges::search(code, std::as_bytes(std::span(kRead)));
    if (found.empty()) return std::nullopt;
    const auto at = static_cast<size_t>(found.begin() - code.begin());
    const bool compares = byte_at(code, 0) == 0x48 && byte_at(code, 1) == 0x39, branches = byte_at(code, 3) >> 4 == 7;
    return OwnRead{at, at == 5 && compares && branches};
}

}  // namespace omx
