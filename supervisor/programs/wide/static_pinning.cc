#include "supervisor/programs/wide/static_pinning.h"

#include <sched.h>

#include <algorithm>

#include "loader/image/image_check.h"
#include "loader/os/address_gaps.h"
#include "loader/os/cpu_usage.h"
#include "loader/procfs/proc_files.h"
#include "supervisor/base/slow_io/tracee_memory.h"
#include "supervisor/process/tripwires/prologue.h"

extern "C" const std::byte omx_pinning_start[], omx_pinning_end[];

namespace omx {
namespace {

template <class Number>
void append_number(Bytes& code, Number number) {
    std::ranges::copy(std::as_bytes(std::span(&number, 1)), std::back_inserter(code));
}

// The CPUs are dealt out as in loader/wide/affinity.c.
Bytes pinning_code(const cpu_set_t& own, unsigned cpus) {
    Bytes code(&omx_pinning_start[0], &omx_pinning_end[0]);
    append_number(code, static_cast<uint16_t>(cpus));
    for (unsigned cpu = 0, dealt = 0; dealt < cpus; cpu = (cpu + 1) % CPU_SETSIZE)
        if (CPU_ISSET(cpu, &own)) append_number(code, static_cast<uint16_t>(cpu)), dealt++;
    return code;
}

// Some programs take their first mapping for their own start, so the gap in front of the heap is preferred.
std::optional<uint64_t> free_page_near(HomePid pid, uint64_t address) {
    constexpr uint64_t kLowestMapping = 1 << 16, kReach = 1 << 30;
    AddressGaps gaps;
    for (const auto& mapping : maps_of(pid)) gaps.take(mapping.start, mapping.end);
    const auto page = address / kPage * kPage;
    const auto heap =
        parse_stat(read_proc_file(fmt::format("/proc/{}/stat", pid.value))).value_or(MmFields()).start_brk;
    auto above = heap > page + kPage ? gaps.lowest(page, std::min(heap - kPage, page + kReach), kPage) : std::nullopt;
    return above ? above : gaps.highest(kLowestMapping, page, kPage);
}

std::string replaceable_setup_at(TraceeMemory& memory, uint64_t address) {
    std::array<char, kLongestPinningCall> code{};
    if (memory.is_served(GuestAddr(address), code.size()) || !read_object(memory, address, code)) return {};
    return std::string(setup_of_pinning_call({code.data(), code.size()}));
}

}  // namespace

void allow_static_pinning(HomePid pid, const FileOffsets& offsets, unsigned cpus, ExecAdditions& additions) {
    constexpr uint16_t kLoadRcx = 0xb948, kCallBytes = 2;
    const auto calls = code_addresses_of(pid, offsets);
    const auto page = calls.empty() ? std::nullopt : free_page_near(pid, calls.front());
    cpu_set_t own;
    if (!page || sched_getaffinity(pid.value, sizeof own, &own) != 0 || CPU_COUNT(&own) == 0) return;

    TraceeMemory memory(HomeTid(pid.value));
    auto code = pinning_code(own, cpus);
    std::map<uint64_t, Bytes> jumps;
    for (auto call : calls) {
        auto to_entry = encode_jump(call, *page + code.size());
        const auto setup = replaceable_setup_at(memory, call);
        std::ranges::copy(std::as_bytes(std::span(setup)), std::back_inserter(code));
        append_number(code, kLoadRcx);
        append_number(code, call + setup.size() + kCallBytes);
        auto to_start = encode_jump(code.size(), 0);
        if (!to_entry || !to_start || setup.empty()) return;
        std::ranges::copy(*to_start, std::back_inserter(code));
        jumps[call] = *to_entry;
    }
    if (!additions.map_code_page(*page) || !memory.write_forced(GuestAddr(*page), code)) return;
    for (const auto& [call, jump] : jumps) memory.write_forced(GuestAddr(call), jump);
}

}  // namespace omx
