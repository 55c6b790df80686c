#include "loader/dump/future_locks.h"

#include <sys/mman.h>
#include <sys/syscall.h>

#include "loader/image/image_check.h"

namespace omx {

uint32_t ask_for_future_locks(CallInjector& thread, uint32_t last_known) {
    const auto page = thread.call(SYS_mmap, 0, kPage, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1);
    if (page == -EAGAIN) return last_known | MCL_FUTURE;  // Only the limit of locked memory gives that error.
    if (page < 0) return last_known;
    uint32_t locks = 0;
    if (thread.call(SYS_madvise, page, kPage, MADV_DONTNEED) == -EINVAL) {
        const auto own_scratch = thread.scratch();
        thread.use_scratch(static_cast<uint64_t>(page));
        thread.call(SYS_mincore, page, kPage, page);
        const bool is_resident = (thread.get<uint8_t>() & 1) != 0;
        thread.use_scratch(own_scratch);
        locks = is_resident ? MCL_FUTURE : MCL_FUTURE | MCL_ONFAULT;
    }
    thread.call(SYS_munmap, page, kPage);
    return locks;
}

}  // namespace omx
