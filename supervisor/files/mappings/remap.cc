#include "supervisor/files/mappings/remap.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/syscall.h>

#include "loader/os/local_files.h"
#include "loader/tracing/tracee.h"
#include "supervisor/process/tracing/borrowed_thread.h"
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
    auto instruction = tracee::syscall_instruction_at(capture.vdso);
    // In a container our pid may name another process.
    if (!instruction || lead.process->ids.is_nested() || has_ofd_lock(current)) return UniqueFd();
    const HomeTid tid = lead.tid;
    // We wait for its open, which begins at its own root.
    if (MountView mounts(tid); !find_local_file(fmt::format("/proc/{}/root/.", tid.value), mounts)) return UniqueFd();
    auto path = fmt::format("/proc/{}/fd/{}{}", getpid(), current, '\0');
    BorrowedThread thread(injector, tid, instruction);
    if (!thread.borrow_scratch(capture.image, path.size())) return UniqueFd();
    auto flags = (fcntl(current, F_GETFL) & O_ACCMODE) | O_CLOEXEC;
    auto number = thread.call(SYS_open, thread.put_bytes(std::as_bytes(std::span(path))), flags);
    if (thread.is_gone()) return std::nullopt;
    if (number < 0) return UniqueFd();
    auto file = borrow_descriptor(lead, static_cast<int>(number)).value_or(UniqueFd());
    int lock = file ? flock_of_others(file.get()) : 0;
    for (auto& g : capture.image.regions) {
        if (!file || std::cmp_not_equal(g.file, index)) continue;
        thread.call(SYS_mmap, g.start, g.end - g.start, g.prot, MAP_SHARED | MAP_FIXED, number, g.file_offset);
        if (thread.is_gone()) return std::nullopt;
    }
    thread.call(SYS_close, number);
    if (thread.is_gone()) return std::nullopt;
    // The old open file has taken its flock along. A JVM holds one in this way.
    if (lock) flock(file.get(), lock | LOCK_NB);
    return file;
}

}  // namespace omx
