// Random instructions that the decoder accepts are also run by the CPU, in a traced child.
#include <doctest/doctest.h>
#include <fmt/ranges.h>
#include <sys/mman.h>
#include <sys/ptrace.h>
#include <sys/wait.h>

#include <random>
#include <set>

#include <algorithm>
#include "remote/files/mappings/memory_instruction.h"

using namespace omx;
using namespace omx::remote_memory;
using MemoryOperation = MemoryInstruction::Operation;

namespace {

constexpr uint64_t kArithmeticFlags = 0x8d5, kCarryAndZero = 0x41, kAdjust = 0x10;

struct Pages {
    std::array<uint8_t, 4096> code;
    Value before, operand, after;
};

class Cpu {
public:
    Cpu() : child_(fork()) {
        if (child_ == 0) ptrace(PTRACE_TRACEME, 0, 0, 0), raise(SIGSTOP), _exit(1);
        waitpid(child_, nullptr, 0);
    }
    ~Cpu() { kill(child_, SIGKILL), waitpid(child_, nullptr, 0); }
    Cpu(const Cpu&) = delete;
    Cpu& operator=(const Cpu&) = delete;

    [[nodiscard]] CpuRegisters registers() const {
        CpuRegisters now;
        ptrace(PTRACE_GETREGS, child_, 0, &now.general), ptrace(PTRACE_GETFPREGS, child_, 0, &now.vector);
        return now;
    }
    // The signal that it stops with.
    [[nodiscard]] int step(const CpuRegisters& from) const {
        int status = 0;
        ptrace(PTRACE_SETREGS, child_, 0, &from.general), ptrace(PTRACE_SETFPREGS, child_, 0, &from.vector);
        ptrace(PTRACE_SINGLESTEP, child_, 0, 0);
        waitpid(child_, &status, 0);
        return WSTOPSIG(status);
    }

private:
    pid_t child_;
};

uint64_t edgy(std::mt19937_64& random) {
    return random() % 2 ? random() : (uint64_t{0x80} << 8 * (random() % 8)) * (random() % 3) - random() % 2;
}

void write_code(uint8_t* at, unsigned opcode, std::mt19937_64& random) {
    std::generate_n(at, 16, [&] { return static_cast<uint8_t>(random()); });
    if (random() % 8 == 0) *at++ = 0xf0;
    if (random() % 2) *at++ = std::array<uint8_t, 4>{0x66, 0x66, 0xf2, 0xf3}[random() % 4];
    if (random() % 2) *at++ = 0x40 + random() % 16;
    if (opcode > 0xff) *at++ = 0xf;
    *at = static_cast<uint8_t>(opcode);
}

// Changes a register or the displacement so that the instruction addresses `operand`.
std::optional<MemoryInstruction> aim(Pages& pages, user_regs_struct& regs) {
    auto decode = [&] { return MemoryInstruction::decode(std::as_bytes(std::span(pages.code)).first(15), regs); };
    auto first = decode();
    if (!first) return first;
    auto target = reinterpret_cast<uint64_t>(&pages.operand), distance = target - first->address;
    auto hits = [&] { return decode().value_or(MemoryInstruction()).address == target; };
    for (auto each : kGeneralRegisters) {
        if (regs.*each += distance; hits()) return decode();
        regs.*each -= distance;
    }
    for (size_t at = 2; at + 4 <= first->length; at++) {
        uint32_t old = 0;
        std::memcpy(&old, &pages.code[at], 4);
        auto moved = static_cast<uint32_t>(old + distance);
        if (std::memcpy(&pages.code[at], &moved, 4); hits()) return decode();
        std::memcpy(&pages.code[at], &old, 4);
    }
    return std::nullopt;
}

// What the protocol says that home does.
Value carry_out(const Access& access, Value& memory) {
    auto [first, second, third] = access.operands;
    Value old{};
    std::memcpy(old.data(), memory.data(), access.bytes);
    Value next = old;
    if (access.kind == AccessKind::store) next = {first, second};
    if (access.kind == AccessKind::update) next[0] = ((old[0] & first) ^ second) + third;
    if (access.kind == AccessKind::compare_exchange && old[0] == (first & mask_of(access.bytes))) next[0] = second;
    std::memcpy(memory.data(), next.data(), access.bytes);
    return old;
}

uint64_t defined_flags(MemoryOperation operation) {
    using enum MemoryInstruction::Operation;
    bool is_logical = operation == bit_or || operation == bit_and || operation == bit_xor || operation == test;
    return operation >= test_bit ? kCarryAndZero : kArithmeticFlags & ~(is_logical ? kAdjust : 0);
}

}  // namespace

TEST_CASE("memory instructions give the CPU's registers, flags and memory") {
    void* mapped =
        mmap(nullptr, sizeof(Pages), PROT_READ | PROT_WRITE | PROT_EXEC, MAP_SHARED | MAP_ANONYMOUS | MAP_32BIT, -1, 0);
    REQUIRE(mapped != MAP_FAILED);
    auto& pages = *static_cast<Pages*>(mapped);
    Cpu cpu;
    auto ours = cpu.registers();
    std::mt19937_64 random(1);
    std::set<std::tuple<MemoryOperation, int, int, bool, bool>> forms;
    for (unsigned round = 0; round < 512 * 1500; round++) {
        auto& regs = ours.general;
        write_code(pages.code.data(), round % 512, random);
        for (auto each : kGeneralRegisters) regs.*each = edgy(random);
        regs.rip = reinterpret_cast<uint64_t>(mapped), regs.orig_rax = ~0ULL, regs.eflags = random() & kArithmeticFlags;
        auto instruction = aim(pages, regs);
        if (!instruction) continue;
        std::ranges::generate(ours.vector.xmm_space, [&] { return static_cast<unsigned>(random()); });
        auto memory = pages.operand = {random() % 4 ? edgy(random) : regs.rax, random()};
        auto code = std::span(pages.code).first(instruction->length);
        INFO(fmt::format("{:02x}", fmt::join(code, " ")));
        int signal = cpu.step(ours);
        if (signal == SIGILL && std::ranges::count(code, 0xf0)) continue;  // It would never get as far as its memory.
        REQUIRE(signal == SIGTRAP);
        instruction->complete(ours, carry_out(instruction->access(ours), memory));
        auto real = cpu.registers();
        REQUIRE(std::ranges::all_of(kGeneralRegisters, [&](auto each) { return regs.*each == real.general.*each; }));
        REQUIRE(regs.rip == real.general.rip);
        REQUIRE(((regs.eflags ^ real.general.eflags) & defined_flags(instruction->operation)) == 0);
        REQUIRE(std::ranges::equal(ours.vector.xmm_space, real.vector.xmm_space));
        REQUIRE((pages.operand == memory && pages.before == Value() && pages.after == Value()));
        forms.emplace(instruction->operation, instruction->bytes, instruction->register_bytes, instruction->to_register,
                      instruction->immediate.has_value());
    }
    // Arithmetic, test, moves, widening moves, vector moves, exchanges and unary operations, and bit tests.
    CHECK(forms.size() == 6 * 12 + 8 + 12 + (5 + 7) + 6 + 7 * 4 + 4 * 3);
    munmap(mapped, sizeof(Pages));
}
