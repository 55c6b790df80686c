// Decodes and completes the x86-64 instructions that may touch remote memory. docs/internals/remote-memory.md lists
// them.
#pragma once
#include <sys/user.h>

#include "protocol/base/bytes.h"
#include "protocol/syscalls/remote_memory.h"

namespace omx {

struct CpuRegisters {
    user_regs_struct general{};
    user_fpregs_struct vector{};
};

struct MemoryInstruction {
    // The first eight are numbered as in the opcodes.
    enum class Operation : uint8_t {
        add,
        bit_or,
        add_with_carry,
        subtract_with_borrow,
        bit_and,
        subtract,
        bit_xor,
        compare,
        test,
        move,
        move_signed,
        move_vector,
        exchange,
        exchange_add,
        compare_exchange,
        invert,
        negate,
        increment,
        decrement,
        test_bit,
        set_bit,
        reset_bit,
        flip_bit,
    };
    static constexpr size_t kMaxLength = 15;

    Operation operation = Operation::move;
    bool to_register = false;  // Else the memory is the first operand.
    uint8_t bytes = 0, register_bytes = 0, length = 0;
    uint8_t register_number = 0;
    bool is_high_byte = false;  // AH, CH, DH or BH
    std::optional<uint64_t> immediate;
    uint64_t address = 0;

    // Nothing if the instruction is not one of those.
    static std::optional<MemoryInstruction> decode(View code, const user_regs_struct&);
    // All but its place.
    [[nodiscard]] remote_memory::Access access(const CpuRegisters&) const;
    // Sets registers and flags from what the memory held, and steps over the instruction.
    void complete(CpuRegisters&, remote_memory::Value old) const;
};

// By their numbers in instructions.
inline constexpr std::array<unsigned long long user_regs_struct::*, 16> kGeneralRegisters{
    &user_regs_struct::rax, &user_regs_struct::rcx, &user_regs_struct::rdx, &user_regs_struct::rbx,
    &user_regs_struct::rsp, &user_regs_struct::rbp, &user_regs_struct::rsi, &user_regs_struct::rdi,
    &user_regs_struct::r8,  &user_regs_struct::r9,  &user_regs_struct::r10, &user_regs_struct::r11,
    &user_regs_struct::r12, &user_regs_struct::r13, &user_regs_struct::r14, &user_regs_struct::r15};

}  // namespace omx
