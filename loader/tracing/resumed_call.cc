#include "loader/tracing/resumed_call.h"
#include <ctime>
#include <linux/futex.h>
#include <sys/syscall.h>

namespace omx {
namespace {

// Most say "mov $number, %eax; syscall". Not syscall(3), which Rust and C++ wait by, nor glibc from 2.41 on.
std::optional<uint64_t> number_in_code(GuestMemory& memory, uint64_t behind_call) {
    struct [[gnu::packed]] Code { uint8_t move; uint32_t number; uint16_t call; };
    auto code = read_at<Code>(memory, behind_call - sizeof(Code));
    if (!code || code->move != 0xb8 || code->call != 0x050f) return std::nullopt;
    return uint64_t{code->number};
}

// They are still in their registers. Those that the call doesn't have hold anything.
//   nanosleep(time, rest or 0)   clock_nanosleep(clock, 0, time, …)   futex(word, a wait, its value, time)   poll(list, count, ms)
std::optional<uint64_t> number_by_arguments(const user_regs_struct& r, GuestMemory& memory) {
    auto is_time = [&](uint64_t address) {
        auto time = read_at<timespec>(memory, address);
        return time && time->tv_sec >= 0 && time->tv_nsec >= 0 && time->tv_nsec < 1'000'000'000;
    };
    auto word = read_at<uint32_t>(memory, r.rdi);
    if (!word) {                                                   // a clock, or no list at all
        if (!is_time(r.rdx)) return r.rdi == 0 ? std::optional<uint64_t>(SYS_poll) : std::nullopt;
        return r.rdi != 0 || r.rdx > UINT32_MAX ? std::optional<uint64_t>(SYS_clock_nanosleep) : std::nullopt;
    }
    auto second = static_cast<uint32_t>(r.rsi), command = second & FUTEX_CMD_MASK;
    if (read_at<timespec>(memory, r.rsi)) return is_time(r.rdi) ? std::optional<uint64_t>(SYS_nanosleep) : std::nullopt;
    bool may_be_futex = (command == FUTEX_WAIT || command == FUTEX_WAIT_BITSET) && is_time(r.r10);
    if (second == 0 && (may_be_futex || is_time(r.rdi))) return std::nullopt;
    if (!may_be_futex) return SYS_poll;
    return *word == static_cast<uint32_t>(r.rdx) ? std::optional<uint64_t>(SYS_futex) : std::nullopt;
}

}  // namespace

std::optional<uint64_t> resumed_call(const user_regs_struct& r, GuestMemory& memory) {
    auto number = number_in_code(memory, r.rip);
    return number ? number : number_by_arguments(r, memory);
}

}  // namespace omx
