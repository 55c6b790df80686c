#include "supervisor/base/os/task_origins.h"

#include <sys/syscall.h>
#include <unistd.h>

#include "loader/os/task_status.h"

namespace omx {
TaskOrigins::Origin TaskOrigins::of(HomeTid tid) {
    const pid_t likely = last_with_threads_.value;
    if (likely && likely != tid.value && syscall(SYS_tgkill, likely, tid.value, 0) == 0)
        return {last_with_threads_, {}};
    const TaskStatus status(tid);
    if (status.pid("Tgid").value == tid.value) return {HomePid(tid.value), status.pid("PPid")};
    last_with_threads_ = status.pid("Tgid");
    return {last_with_threads_, {}};
}

}  // namespace omx
