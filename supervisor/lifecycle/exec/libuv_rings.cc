#include "supervisor/lifecycle/exec/libuv_rings.h"

#include <fcntl.h>
#include <sys/syscall.h>

#include <algorithm>

#include "loader/os/elf_reader.h"
#include "loader/os/local_files.h"
#include "loader/procfs/maps.h"
#include "loader/tracing/tracee.h"
#include "remote/forwarding/syscalls/libuv.h"
#include "supervisor/base/slow_io/tracee_memory.h"
#include "supervisor/process/records/new_program.h"

namespace omx {

bool names_libuv(int executable) {
    return ElfReader(executable).among_dynamic_names([](std::string_view names) {
        return std::ranges::any_of(
            std::array{"libuv.so", "libnode.so", "libjulia", "uv_replace_allocator"},
            [&](std::string_view name) { return memmem(names.data(), names.size(), name.data(), name.size()); });
    });
}

namespace {

// A served library has not been read, so its name must do.
bool holds_libuv_if_served(HomePid pid, const std::string& path) {
    if (path == program_of(pid)) return served_program_of(pid).value_or(ServedProgram()).holds_libuv;
    return std::ranges::any_of(std::array{"/libuv.so", "/libnode.so", "/libjulia-internal.so"},
                               [&](const char* name) { return path.contains(name); });
}

bool is_libuvs_code(HomeTid tid, uint64_t address) {
    MountView mounts(tid);
    for (const auto& mapping : maps_of(tid)) {
        if (address < mapping.start || address >= mapping.end || !mapping.path.starts_with('/')) continue;
        auto path = fmt::format("/proc/{}/root{}", tid.value, mapping.path);
        if (mapping.shared) return false;
        auto file = open_local_file(path, O_RDONLY, mounts);
        return file ? holds_libuv(file.get())
                    : errno == kServed && holds_libuv_if_served(HomePid(tid.value), mapping.path);
    }
    return false;
}

// Finds `mov $425, %edi`, which loads the call's number for syscall(3), among the instructions at `start`.
std::optional<uint64_t> number_of_call(ProcessMemory& memory, uint64_t start) {
    constexpr std::array<uint8_t, 5> kLoad{0xbf, SYS_io_uring_setup & 0xff, SYS_io_uring_setup >> 8, 0, 0};
    std::array<uint8_t, 128> code{};
    if (!read_object(memory, start, code)) return std::nullopt;
    auto found = std::ranges::search(code, kLoad);
    if (found.empty() || !std::ranges::search(std::span(found.end(), code.end()), kLoad).empty()) return std::nullopt;
    return start + static_cast<uint64_t>(found.begin() - code.begin()) + 1;
}

// It lies in front of the return address, or in a function that was called from there and has jumped to syscall(3).
std::optional<uint64_t> find_call_site(ProcessMemory& memory, uint64_t returns_to) {
    constexpr uint64_t kCallBytes = 5, kLookedAt = 128;
    constexpr uint8_t kRelativeCall = 0xe8;
    if (auto site = number_of_call(memory, returns_to - kLookedAt)) return site;
    uint8_t opcode = 0;
    int32_t distance = 0;
    if (!read_object(memory, returns_to - kCallBytes, opcode) || opcode != kRelativeCall ||
        !read_object(memory, returns_to - sizeof distance, distance))
        return std::nullopt;
    return number_of_call(memory, returns_to + static_cast<uint64_t>(int64_t{distance}));
}

}  // namespace

void add_libuv(int executable, ServedProgram& program) {
    program.uses_libuv = names_libuv(executable);
    program.holds_libuv = program.uses_libuv && holds_libuv(executable);
}

void watch_for_libuvs_ring(DeputyProcess& p, LibuvUsers& users) {
    // A program that has made no loop by then is not watched any longer.
    constexpr uint16_t kCallsBeforeFirstLoop = 4000;
    p.watch.calls_for_ring = p.balanced && users.of(p.pid) ? kCallsBeforeFirstLoop : 0;
}

void refuse_libuvs_ring(DeputyThread& t) {
    // It makes a number that no kernel has. One byte changes, so no thread can see a mixture.
    constexpr std::array kSecondByte{std::byte{0x7f}};
    user_regs_struct regs{};
    bool is_entry = tracee::registers(t.tid, regs) && static_cast<int64_t>(regs.rax) == -ENOSYS;
    if (!is_entry || !t.call.is_at_home()) return;
    auto& calls_left = t.process->watch.calls_for_ring;
    calls_left--;
    TraceeMemory memory(t.tid);
    uint64_t returns_to = 0;
    if (!is_like_libuvs_wish(regs.orig_rax, regs.rdi) || !read_object(memory, regs.rsp, returns_to) ||
        !is_libuvs_code(t.tid, returns_to))
        return;
    regs.orig_rax = ~uint64_t{0};  // The call is skipped, and fails with ENOSYS.
    tracee::set_registers(t.tid, regs);
    auto site = find_call_site(memory, returns_to);
    if (site && !memory.is_served(GuestAddr(*site + 1), 1) && memory.write_forced(GuestAddr(*site + 1), kSecondByte))
        calls_left = 0;
}

}  // namespace omx
