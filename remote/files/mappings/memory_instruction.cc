#include "remote/files/mappings/memory_instruction.h"

#include <utility>

namespace omx {

using namespace remote_memory;
using Operation = MemoryInstruction::Operation;
using enum MemoryInstruction::Operation;

namespace {

uint64_t sign_extended(uint64_t value, unsigned bytes) {
    uint64_t sign = (mask_of(bytes) >> 1) + 1;
    return ((value & mask_of(bytes)) ^ sign) - sign;
}

// ---- decoding ----

constexpr unsigned kRexB = 1, kRexX = 2, kRexR = 4, kRexW = 8;
constexpr unsigned kOperandSize = 0x66, kLock = 0xf0, kDouble = 0xf2, kSingle = 0xf3;

struct OpcodeForm {
    Operation operation = move;
    unsigned bytes = 0;  // 0: not supported
    bool to_register = false;
    unsigned immediate_bytes = 0;
};

Operation nth(Operation first, unsigned n) { return static_cast<Operation>(std::to_underlying(first) + n); }

// `full` is the operand size by the prefixes, and `group` the register field of the ModRM byte.
OpcodeForm integer_form(unsigned opcode, unsigned group, unsigned full) {
    unsigned sized = opcode & 1 ? full : 1, immediate = std::min(sized, 4U);
    if (opcode < 0x40 && opcode % 8 < 4) return {nth(add, opcode / 8), sized, (opcode & 2) != 0};
    switch (opcode) {
        case 0x63:
            return full == 8 ? OpcodeForm{move_signed, 4, true} : OpcodeForm();
        case 0x80:
        case 0x81:
            return {nth(add, group), sized, false, immediate};
        case 0x83:
            return {nth(add, group), sized, false, 1};
        case 0x84:
        case 0x85:
            return {test, sized};
        case 0x86:
        case 0x87:
            return {exchange, sized};
        case 0x88:
        case 0x89:
        case 0x8a:
        case 0x8b:
            return {move, sized, (opcode & 2) != 0};
        case 0xc6:
        case 0xc7:
            return group == 0 ? OpcodeForm{move, sized, false, immediate} : OpcodeForm();
        case 0xf6:
        case 0xf7:
            return group == 0       ? OpcodeForm{test, sized, false, immediate}
                   : group / 2 == 1 ? OpcodeForm{nth(invert, group - 2), sized}
                                    : OpcodeForm();
        case 0xfe:
        case 0xff:
            return group < 2 ? OpcodeForm{nth(increment, group), sized} : OpcodeForm();
        case 0xfb0:
        case 0xfb1:
            return {compare_exchange, sized};
        case 0xfb6:
        case 0xfb7:
            return {move, 1 + opcode % 2, true};
        case 0xfba:
            return group >= 4 ? OpcodeForm{nth(test_bit, group - 4), full, false, 1} : OpcodeForm();
        case 0xfbe:
        case 0xfbf:
            return {move_signed, 1 + opcode % 2, true};
        case 0xfc0:
        case 0xfc1:
            return {exchange_add, sized};
        default:
            return {};
    }
}

OpcodeForm vector_form(unsigned opcode, unsigned prefix, unsigned rex) {
    if (opcode == 0xf7e && prefix == kSingle) return {move_vector, 8, true};
    switch (opcode) {
        case 0xf10:
        case 0xf11:
            return {move_vector, prefix == kSingle ? 4U : prefix == kDouble ? 8 : 16, opcode == 0xf10};
        case 0xf28:
        case 0xf29:
            return {move_vector, prefix < kDouble ? 16U : 0, opcode == 0xf28};
        case 0xf6e:
        case 0xf7e:
            return {move_vector, prefix != kOperandSize ? 0U : rex & kRexW ? 8 : 4, opcode == 0xf6e};
        case 0xf6f:
        case 0xf7f:
            return {move_vector, prefix == kOperandSize || prefix == kSingle ? 16U : 0, opcode == 0xf6f};
        case 0xfd6:
            return {move_vector, prefix == kOperandSize ? 8U : 0};
        default:
            return {};
    }
}

uint64_t read_signed(Reader& in, unsigned bytes) {
    return sign_extended(bytes == 4 ? in.get<uint32_t>() : bytes == 2 ? in.get<uint16_t>() : in.get<uint8_t>(), bytes);
}

// Without RIP, which counts from the instruction's end.
uint64_t read_address(Reader& in, unsigned modrm, unsigned rex, const user_regs_struct& regs) {
    unsigned mode = modrm >> 6, base = modrm & 7;
    uint64_t address = 0;
    if (base == 4) {
        unsigned sib = in.get<uint8_t>(), index = (sib >> 3 & 7) + (rex & kRexX ? 8 : 0);
        if (index != 4) address = regs.*kGeneralRegisters[index] << (sib >> 6);
        base = sib & 7;
    }
    if (mode == 0 && base == 5) return address + read_signed(in, 4);
    return address + regs.*kGeneralRegisters[base + (rex & kRexB ? 8 : 0)] +
           (mode ? read_signed(in, mode == 1 ? 1 : 4) : 0);
}

// ---- executing ----

constexpr uint64_t kCarry = 1, kParity = 4, kAdjust = 0x10, kZero = 0x40, kSign = 0x80, kOverflow = 0x800;

void set_flag(user_regs_struct& regs, uint64_t flag, bool is_set) {
    regs.eflags = (regs.eflags & ~flag) | (is_set ? flag : 0);
}

uint64_t compute(Operation operation, uint64_t left, uint64_t right, unsigned bytes, user_regs_struct& regs) {
    uint64_t mask = mask_of(bytes), sign = (mask >> 1) + 1;
    left &= mask, right &= mask;
    bool adds = operation == add, subtracts = operation == subtract || operation == compare;
    uint64_t logical = operation == bit_or ? left | right : operation == bit_xor ? left ^ right : left & right;
    uint64_t result = (adds ? left + right : subtracts ? left - right : logical) & mask;
    set_flag(regs, kCarry, adds ? result < left : subtracts && left < right);
    set_flag(regs, kOverflow, (adds || subtracts) && ((left ^ result) & (left ^ (adds ? ~right : right)) & sign));
    set_flag(regs, kAdjust, (adds || subtracts) && ((left ^ right ^ result) & kAdjust));
    set_flag(regs, kParity, std::popcount(result & 0xff) % 2 == 0);
    set_flag(regs, kZero, result == 0);
    set_flag(regs, kSign, result & sign);
    return result;
}

// A 32-bit result clears the upper half, and a smaller one leaves the rest.
void set_part(unsigned long long& target, uint64_t value, unsigned bytes, unsigned shift) {
    target = (bytes >= 4 ? 0 : target & ~(mask_of(bytes) << shift)) | (value & mask_of(bytes)) << shift;
}

uint64_t other_operand(const MemoryInstruction& instruction, const user_regs_struct& regs) {
    auto value = instruction.immediate.value_or(regs.*kGeneralRegisters[instruction.register_number] >>
                                                (instruction.is_high_byte ? 8 : 0));
    if (instruction.operation >= test_bit) return uint64_t{1} << (value & (8U * instruction.bytes - 1));
    return instruction.operation == increment || instruction.operation == decrement ? 1 : value;
}

}  // namespace

std::optional<MemoryInstruction> MemoryInstruction::decode(View code, const user_regs_struct& regs) {
    Reader in(code);
    unsigned opcode = in.get<uint8_t>(), prefix = 0, rex = 0;
    for (; opcode == kLock || (!prefix && (opcode == kOperandSize || opcode == kDouble || opcode == kSingle));
         opcode = in.get<uint8_t>())
        if (opcode != kLock) prefix = opcode;
    if (opcode >> 4 == 4) rex = std::exchange(opcode, in.get<uint8_t>());
    if (opcode == 0xf) opcode = 0xf00 | in.get<uint8_t>();
    unsigned modrm = in.get<uint8_t>(), group = modrm >> 3 & 7, full = rex & kRexW ? 8 : prefix ? 2 : 4;
    auto form = prefix < kDouble ? integer_form(opcode, group, full) : OpcodeForm();
    if (!form.bytes) form = vector_form(opcode, prefix, rex);
    if (!form.bytes || modrm >> 6 == 3 || form.operation == add_with_carry || form.operation == subtract_with_borrow)
        return std::nullopt;

    bool widens = form.operation == move_signed || (form.operation == move && opcode > 0xff);
    MemoryInstruction found{form.operation, form.to_register, static_cast<uint8_t>(form.bytes),
                            static_cast<uint8_t>(widens ? full : form.bytes)};
    found.is_high_byte = found.register_bytes == 1 && !rex && group >= 4;
    found.register_number = static_cast<uint8_t>(found.is_high_byte ? group - 4 : group + (rex & kRexR ? 8 : 0));
    found.address = read_address(in, modrm, rex, regs);
    if (form.immediate_bytes) found.immediate = read_signed(in, form.immediate_bytes);
    found.length = static_cast<uint8_t>(code.size() - in.left());
    if ((modrm & 0xc7) == 5) found.address += regs.rip + found.length;
    return in.ok() ? std::optional(found) : std::nullopt;
}

Access MemoryInstruction::access(const CpuRegisters& cpu) const {
    constexpr uint64_t kAll = ~uint64_t{0};
    auto other = other_operand(*this, cpu.general);
    auto of_kind = [this](AccessKind kind, std::array<uint64_t, 3> operands) {
        return Access{.kind = kind, .bytes = bytes, .operands = operands};
    };
    if (to_register) return of_kind(AccessKind::load, {});
    switch (operation) {
        case add:
        case exchange_add:
        case increment:
            return of_kind(AccessKind::update, {kAll, 0, other});
        case subtract:
        case decrement:
            return of_kind(AccessKind::update, {kAll, 0, -other});
        case bit_or:
        case set_bit:
            return of_kind(AccessKind::update, {~other, other});
        case bit_and:
            return of_kind(AccessKind::update, {other});
        case reset_bit:
            return of_kind(AccessKind::update, {~other});
        case bit_xor:
        case flip_bit:
            return of_kind(AccessKind::update, {kAll, other});
        case invert:
        case negate:
            return of_kind(AccessKind::update, {kAll, kAll, operation == negate});
        case exchange:
            return of_kind(AccessKind::update, {0, other});
        case compare_exchange:
            return of_kind(AccessKind::compare_exchange, {cpu.general.rax, other});
        case move:
            return of_kind(AccessKind::store, {other});
        case move_vector: {
            auto store = of_kind(AccessKind::store, {});
            std::memcpy(store.operands.data(), &cpu.vector.xmm_space[size_t{4} * register_number], bytes);
            return store;
        }
        default:
            return of_kind(AccessKind::load, {});
    }
}

void MemoryInstruction::complete(CpuRegisters& cpu, Value old) const {
    auto& regs = cpu.general;
    uint64_t memory = old[0], other = other_operand(*this, regs), flags = regs.eflags;
    auto set_register = [&](uint64_t value) {
        set_part(regs.*kGeneralRegisters[register_number], value, register_bytes, is_high_byte ? 8 : 0);
    };
    regs.rip += length;
    if (operation <= test) {
        auto result = compute(operation, to_register ? other : memory, to_register ? memory : other, bytes, regs);
        if (to_register && operation < compare) set_register(result);
        return;
    }
    switch (operation) {
        case move:
            return to_register ? set_register(memory) : void();
        case move_signed:
            return set_register(sign_extended(memory, bytes));
        case move_vector:
            if (to_register) std::memcpy(&cpu.vector.xmm_space[size_t{4} * register_number], old.data(), sizeof old);
            return;
        case exchange_add:
            compute(add, memory, other, bytes, regs);
            [[fallthrough]];
        case exchange:
            return set_register(memory);
        case compare_exchange:
            return compute(compare, regs.rax, memory, bytes, regs) ? set_part(regs.rax, memory, bytes, 0) : void();
        case invert:
            return;
        case negate:
            return void(compute(subtract, 0, memory, bytes, regs));
        case increment:
        case decrement:
            compute(operation == increment ? add : subtract, memory, 1, bytes, regs);
            return set_flag(regs, kCarry, flags & kCarry);
        default:
            return set_flag(regs, kCarry, memory & other);
    }
}

}  // namespace omx
