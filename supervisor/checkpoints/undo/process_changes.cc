#include "supervisor/checkpoints/undo/process_changes.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <sys/syscall.h>

#include <algorithm>

#include "loader/os/cpu_usage.h"
#include "loader/os/proc_fields.h"
#include "loader/procfs/descriptor_info.h"

namespace omx {
namespace {

bool exchange_limit(HomePid pid, int resource, const rlimit* wanted, rlimit* former) {
    return syscall(SYS_prlimit64, pid.value, resource, wanted, former) == 0;
}

}  // namespace

bool ProcessChanges::admit(HomePid pid, const CallHead& call) {
    constexpr int kOctal = 8;
    if (call.nr == SYS_umask) {
        if (!umask_)
            umask_ = field_number(read_proc_file(fmt::format("/proc/{}/status", call.tid.value)), "Umask", kOctal);
        return umask_.has_value();
    }
    if (call.nr == SYS_chdir || call.nr == SYS_fchdir) {
        if (!directory_)
            directory_.reset(open(fmt::format("/proc/{}/cwd", call.tid.value).c_str(), O_PATH | O_CLOEXEC));
        return directory_.valid();
    }
    const auto resource = static_cast<int>(call.args[call.nr == SYS_prlimit64 ? 1 : 0]);
    rlimit former{};
    if (!exchange_limit(pid, resource, nullptr, &former)) return false;
    limits_.try_emplace(resource, former);
    return true;
}

bool ProcessChanges::admit_descriptor_flag(HomePid pid, int number) {
    const DescriptorInfo info(pid, number);
    if (info.text().empty()) return false;
    closes_on_exec_.try_emplace(number, (info.flags() & O_CLOEXEC) != 0);
    return true;
}

bool ProcessChanges::has_hard_limits_of(HomePid pid) const {
    return std::ranges::all_of(limits_, [pid](const auto& each) {
        rlimit now{};
        return exchange_limit(pid, each.first, nullptr, &now) && now.rlim_max == each.second.rlim_max;
    });
}

void ProcessChanges::append(ProcessChanges later) {
    if (!umask_) umask_ = later.umask_;
    if (!directory_) directory_ = std::move(later.directory_);
    limits_.merge(later.limits_);
    closes_on_exec_.merge(later.closes_on_exec_);
}

Status ProcessChanges::restore_limits(HomePid pid) const {
    if (!has_hard_limits_of(pid)) return fail("another process has changed its resource limits");
    for (const auto& [resource, former] : limits_)
        if (!exchange_limit(pid, resource, &former, nullptr)) return fail_errno("restoring its resource limits");
    return {};
}

}  // namespace omx
