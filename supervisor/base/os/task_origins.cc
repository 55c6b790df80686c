#include "supervisor/base/os/task_origins.h"

#include <sys/ioctl.h>
#include <unistd.h>

#include <array>

#include "loader/os/task_status.h"
#include "protocol/base/pidfd.h"

namespace omx {
namespace {

// It gives nothing for a further thread, and before Linux 6.13.
std::optional<HomePid> parent_by_pidfd(HomeTid tid) {
    struct PidfdInfo {
        uint64_t mask, cgroup;
        pid_t tid, pid, parent;
        std::array<uint32_t, 9> rest;
    } info{};
    constexpr auto kGetInfo = _IOWR(0xff, 11, PidfdInfo);
    const auto pidfd = open_pidfd(tid.value);
    return pidfd && ioctl(pidfd.get(), kGetInfo, &info) == 0 ? std::optional(HomePid(info.parent)) : std::nullopt;
}

}  // namespace

TaskOrigins::Origin TaskOrigins::of(HomeTid tid) {
    const pid_t likely = last_with_threads_.value;
    if (likely && likely != tid.value && syscall(SYS_tgkill, likely, tid.value, 0) == 0)
        return {last_with_threads_, {}};
    if (auto parent = parent_by_pidfd(tid)) return {HomePid(tid.value), *parent};
    const TaskStatus status(tid);
    auto id = [&](std::string_view field) { return HomePid(static_cast<pid_t>(status.number(field).value_or(0))); };
    if (id("Tgid").value == tid.value) return {HomePid(tid.value), id("PPid")};
    last_with_threads_ = id("Tgid");
    return {last_with_threads_, {}};
}

}  // namespace omx
