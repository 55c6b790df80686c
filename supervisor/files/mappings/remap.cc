#include "supervisor/files/mappings/remap.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/syscall.h>

#include "loader/tracing/tracee.h"
#include "supervisor/process/tracing/borrowed_thread.h"
#include "supervisor/process/tracing/deputy_injector.h"
#include "supervisor/process/tracing/given_descriptor.h"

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

// O_NONBLOCK keeps us from waiting for a lease.
UniqueFd open_again(int fd) {
    const int access = fcntl(fd, F_GETFL) & O_ACCMODE;
    return UniqueFd(open(fmt::format("/proc/self/fd/{}", fd).c_str(), access | O_NONBLOCK | O_CLOEXEC));
}

}  // namespace

std::optional<UniqueFd> remap_through_new_file(DeputyInjector& injector, DeputyThread& lead, size_t index,
                                               int current) {
    auto& capture = lead.process->departure->capture;
    auto instruction = tracee::syscall_instruction_at(capture.vdso);
    if (!instruction || has_ofd_lock(current)) return UniqueFd();
    auto file = open_again(current);
    if (!file) return UniqueFd();
    BorrowedThread thread(injector, lead.tid, instruction);
    const auto number = give_descriptor(thread, lead, capture.image, file.get());
    if (thread.is_gone()) return std::nullopt;
    if (!number) return UniqueFd();
    int lock = flock_of_others(file.get());
    for (auto& g : capture.image.regions) {
        if (std::cmp_not_equal(g.file, index)) continue;
        thread.call(SYS_mmap, g.start, g.end - g.start, g.prot, MAP_SHARED | MAP_FIXED, *number, g.file_offset);
        if (thread.is_gone()) return std::nullopt;
    }
    thread.call(SYS_close, *number);
    if (thread.is_gone()) return std::nullopt;
    // The old open file has taken its flock along. A JVM holds one in this way.
    if (lock) flock(file.get(), lock | LOCK_NB);
    return file;
}

}  // namespace omx
