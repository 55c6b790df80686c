#include "remote/forwarding/syscalls/libuv.h"
#include "loader/os/elf_reader.h"
#include "loader/tracing/asleep.h"
#include <algorithm>
#include <sched.h>
#include <sys/mman.h>
#include <sys/syscall.h>

namespace omx {
namespace {

// We may have been woken before the thread sleeps.
std::optional<GuestAddr> stack_pointer(HomeTid tid) {
    constexpr int kLooks = 1000;
    for (int look = 0; look < kLooks; look++, sched_yield())
        if (auto stack = blocked_call(tid).stack) return GuestAddr(stack);
    return std::nullopt;
}

}  // namespace

// Hardly any program calls both: so who names them has them.
bool holds_libuv(int file) {
    return std::ranges::all_of(std::array{"uv_print_all_handles", "uv_replace_allocator"}, [&](const char* name) {
        return ElfReader(file).among_dynamic_names([&](std::string_view names) { return names.contains(name); });
    });
}

bool is_like_libuvs_wish(uint64_t nr, uint64_t entries) {
    constexpr uint32_t kForEpoll = 256, kForFiles = 64;
    return nr == SYS_io_uring_setup && (static_cast<uint32_t>(entries) == kForEpoll || static_cast<uint32_t>(entries) == kForFiles);
}

// It calls by syscall(3), which has nothing on the stack but where it returns to.
bool is_libuvs_wish_for_a_ring(HomeTid tid, uint32_t nr, const CallArgs& args, ProcessMemory& memory, Contents& contents) {
    auto stack = is_like_libuvs_wish(nr, args[0]) ? stack_pointer(tid) : std::nullopt;
    uint64_t caller = 0;
    memory.through(tid);
    if (!stack || !read_object(memory, stack->value, caller)) return false;
    auto maps = maps_of(tid);
    auto code = std::ranges::find_if(maps, [&](auto& e) { return e.start <= caller && caller < e.end && (e.prot & PROT_EXEC); });
    auto key = code == maps.end() ? nullptr : contents.file_of(code->id());
    auto content = key ? contents.known(*key) : nullptr;
    return content && holds_libuv(content->get());
}

}  // namespace omx
