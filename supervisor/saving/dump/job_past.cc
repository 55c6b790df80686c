#include "supervisor/saving/dump/job_past.h"

#include <sched.h>

#include "loader/dump/held_files.h"
#include "loader/os/cpu_usage.h"
#include "protocol/base/child_process.h"
#include "protocol/base/descriptor_io.h"
#include "protocol/base/pidfd.h"
#include "supervisor/saving/dump/process_census.h"

namespace omx {
namespace {

constexpr const char* kPastName = "omxsup-past";

std::optional<JobPast> past_kept_by(HomePid init) {
    auto descriptors = descriptors_by_name(HomeTid(init.value));
    auto found = descriptors.find(fmt::format("/memfd:{} (deleted)", kPastName));
    if (found == descriptors.end()) return std::nullopt;
    auto text = read_proc_file(fmt::format("/proc/{}/fd/{}", init.value, found->second));
    return from_bytes<JobPast>(std::as_bytes(std::span(text)));
}

// Only a process inside the namespace can learn that. 0 if none can get there.
pid_t next_pid_beside(HomePid init) {
    const auto pidfd = open_pidfd(init.value);
    auto answer = ask_child([&]() -> std::string {
        if (setns(pidfd.get(), CLONE_NEWPID) < 0 && setns(pidfd.get(), CLONE_NEWUSER | CLONE_NEWPID) < 0) return "";
        return ask_child([] { return std::to_string(getpid()); }).value_or(ChildAnswer()).text;
    });
    return answer ? std::atoi(answer->text.c_str()) : 0;
}

}  // namespace

JobPast past_of(const SavedJob& job, const JobIdentity& identity) {
    constexpr size_t kMostRanges = 256;
    constexpr int64_t kMillisecond = 1'000'000;
    const auto& first = job.processes.front();
    auto init = restored_init_of(HomePid(first.home_pid));
    auto past = init.value ? past_kept_by(init) : std::nullopt;
    if (!past || past->pids.empty()) {
        // An attached process is older than its job.
        auto age_ms = std::max(identity.age_ms(), KnownProcess{HomePid(first.home_pid), first.started}.age_ms());
        past = JobPast{job.machine.realtime_ns - static_cast<int64_t>(age_ms) * kMillisecond, {{first.pid, first.pid}}};
    }
    // The kernel gives out pids in order.
    auto latest =
        init.value ? next_pid_beside(init) : static_cast<pid_t>(kernel_setting("/proc/sys/kernel/ns_last_pid", 0));
    if (latest) past->pids.back().last = latest;
    if (past->pids.size() > kMostRanges) past->pids.erase(past->pids.begin());
    return *past;
}

UniqueFd file_with_past(const JobPast& past) {
    return make_memory_file(kPastName, to_bytes(past)).value_or(UniqueFd());
}

}  // namespace omx
