#include "supervisor/base/os/task_origins.h"

#include <sys/syscall.h>
#include <unistd.h>

#include <utility>

#include "loader/os/task_status.h"

namespace omx {
void TaskOrigins::note_clone(HomeTid child, HomePid maker, const std::string& program) {
    const bool is_process = syscall(SYS_tgkill, child.value, child.value, 0) == 0;
    last_clone_ = is_process ? Origin{HomePid(child.value), maker, program} : Origin();
}

TaskOrigins::Origin TaskOrigins::of(HomeTid tid) {
    if (last_clone_.process.value == tid.value) return std::exchange(last_clone_, {});
    const pid_t likely = last_with_threads_.value;
    if (likely && likely != tid.value && syscall(SYS_tgkill, likely, tid.value, 0) == 0)
        return {last_with_threads_, {}};
    const TaskStatus status(tid);
    if (status.pid("Tgid").value == tid.value) return {HomePid(tid.value), status.pid("PPid")};
    last_with_threads_ = status.pid("Tgid");
    return {last_with_threads_, {}};
}

}  // namespace omx
