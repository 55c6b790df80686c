#include "supervisor/files/mappings/remap.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/syscall.h>

#include "loader/os/local_files.h"
#include "loader/tracing/tracee.h"
#include "remote/process/records/guest_process_memory.h"
#include "supervisor/base/slow_io/tracee_memory.h"
#include "supervisor/process/tracing/deputy_injector.h"

namespace omx {

namespace {

// LOCK_SH, LOCK_EX or 0, for the flock that other open files have.
int flock_of_others(int fd) {
    int held = flock(fd, LOCK_SH | LOCK_NB) < 0 ? LOCK_EX : flock(fd, LOCK_EX | LOCK_NB) < 0 ? LOCK_SH : 0;
    flock(fd, LOCK_UN);
    return held;
}

// Such a lock may belong to the mapping's open file, and would end with that.
bool has_ofd_lock(int fd) {
    struct flock found{.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = 0, .l_len = 0, .l_pid = 0};
    return fcntl(fd, F_OFD_GETLK, &found) < 0 || found.l_type != F_UNLCK;
}

}  // namespace

std::optional<UniqueFd> remap_through_new_file(DeputyInjector& injector, DeputyThread& lead, size_t index,
                                               int current) {
    auto& capture = lead.process->departure->capture;
    auto& regions = capture.image.regions;
    auto is_stack = [](auto& g) { return g.kind == RegionKind::stack && (g.prot & PROT_WRITE); };
    auto stack = std::ranges::find_if(regions, is_stack);
    auto offset = tracee::syscall_offset_in_vdso();
    // In a container our pid may name another process.
    if (stack == regions.end() || !offset || lead.process->ids.is_nested()) return UniqueFd();
    if (has_ofd_lock(current)) return UniqueFd();
    const HomeTid tid = lead.tid;
    const GuestAddr scratch(stack->end - OMX_PAGE);
    auto path = fmt::format("/proc/{}/fd/{}", getpid(), current);
    // We wait for its open, which begins at its own root.
    if (MountView mounts(tid); !find_local_file(fmt::format("/proc/{}/root/.", tid.value), mounts)) return UniqueFd();
    Bytes saved(path.size() + 1);
    TraceeMemory memory(tid);
    user_regs_struct regs{};
    uint64_t mask = 0;
    if (memory.read(scratch, saved) != saved.size() || !tracee::registers(tid, regs) ||
        !tracee::signal_mask(tid, mask) || !tracee::set_signal_mask(tid, ~uint64_t{0}))
        return UniqueFd();
    auto call = [&, instruction = capture.vdso + *offset](uint64_t nr, CallArgs args) -> std::optional<int64_t> {
        auto at = regs;
        at.rip = instruction, at.rax = nr, at.orig_rax = ~uint64_t{0};
        at.rdi = args[0], at.rsi = args[1], at.rdx = args[2], at.r10 = args[3], at.r8 = args[4], at.r9 = args[5];
        if (!injector.make_call(tid, at) || !tracee::registers(tid, at)) return std::nullopt;
        return static_cast<int64_t>(at.rax);
    };

    memory.write(scratch, std::as_bytes(std::span(path.c_str(), saved.size())));
    auto flags = static_cast<uint64_t>((fcntl(current, F_GETFL) & O_ACCMODE) | O_CLOEXEC);
    auto opened = call(SYS_open, {scratch.value, flags});
    if (!opened) return std::nullopt;
    memory.write(scratch, View(saved));
    UniqueFd file;
    if (*opened >= 0) {
        auto number = static_cast<uint64_t>(*opened);
        file = borrow_descriptor(lead, static_cast<int>(number)).value_or(UniqueFd());
        int lock = file ? flock_of_others(file.get()) : 0;
        for (auto& g : regions) {
            if (!file || std::cmp_not_equal(g.file, index)) continue;
            if (!call(SYS_mmap, {g.start, g.end - g.start, g.prot, MAP_SHARED | MAP_FIXED, number, g.file_offset}))
                return std::nullopt;
        }
        if (!call(SYS_close, {number})) return std::nullopt;
        // The old open file has taken its flock along. A JVM holds one in this way.
        if (lock) flock(file.get(), lock | LOCK_NB);
    }
    tracee::set_registers(tid, regs);
    tracee::set_signal_mask(tid, mask);
    return file;
}

}  // namespace omx
