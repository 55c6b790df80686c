#include "supervisor/programs/wide/exec_additions.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/syscall.h>

#include "loader/image/image_check.h"
#include "loader/os/cpu_usage.h"
#include "loader/os/local_files.h"
#include "loader/os/task_status.h"
#include "protocol/base/descriptor_io.h"
#include "supervisor/process/tracing/borrowed_thread.h"
#include "supervisor/process/tracing/deputy_injector.h"

namespace omx {
namespace {

bool is_in_our_pid_namespace(const std::string& directory) {
    struct stat ours{}, its{};
    return stat("/proc/self/ns/pid", &ours) == 0 && stat((directory + "/ns/pid").c_str(), &its) == 0 &&
           ours.st_ino == its.st_ino;
}

// The table of mounts is asked first, because the root of a container may be served.
bool has_proc_self(HomePid pid) {
    auto directory = fmt::format("/proc/{}", pid.value);
    auto table = read_proc_file(directory + "/mountinfo");
    auto type = table.find(" - ", table.rfind(" /proc "));
    if (type == std::string::npos || !table.substr(type).starts_with(" - proc ")) return false;
    // After `nsenter --mount`, it is the /proc of other processes.
    MountView mounts(HomeTid(pid.value));
    return !is_in_our_pid_namespace(directory) || find_local_file(directory + "/root" + directory, mounts) ||
           errno == kServed;
}

Result<int> make_memory_file(BorrowedThread& calls, std::string_view content) {
    // The path stays in the list of libraries, where a debugger would take a low number for a descriptor of its own.
    constexpr uint64_t kLowestNumber = 200;
    constexpr std::array<char, 16> kName{"omxsup-wide"};
    calls.use_scratch_below_stack(sizeof kName);
    auto made = calls.require("memfd_create", SYS_memfd_create, calls.put(kName), MFD_CLOEXEC);
    OMX_TRY(calls.status());
    UniqueFd ours(open(fmt::format("/proc/{}/fd/{}", calls.tid().value, made).c_str(), O_WRONLY | O_CLOEXEC));
    auto written = write_text(ours.get(), content, "can't fill a memfd");
    auto moved = written ? calls.require("fcntl", SYS_fcntl, made, F_DUPFD_CLOEXEC, kLowestNumber) : -1;
    calls.call(SYS_close, made);
    OMX_TRY(written);
    return static_cast<int>(moved);
}

}  // namespace

Result<int> ExecAdditions::inject(const std::function<Result<int>(BorrowedThread&)>& make) {
    using enum JobPolicy::AfterExec;
    HomeTid tid(pid_.value);
    // A filter may kill it for a call that its program would never make.
    if (TaskStatus(pid_).has_filter_of_its_own()) return fail("it has a seccomp filter");
    if (stop_ == at_event) stop_ = injector_.reach_call_stop(tid) ? at_call_end : gone;
    auto instruction = stop_ == gone ? std::nullopt : tracee::syscall_instruction_in(tid);
    if (!instruction) return fail("it can make no call");
    BorrowedThread calls(injector_, tid, *instruction);
    auto result = make(calls);
    if (calls.is_gone()) stop_ = gone;
    OMX_TRY(calls.status());
    return result;
}

bool ExecAdditions::map_code_page(uint64_t address) {
    constexpr uint64_t kFlags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_FIXED_NOREPLACE;
    auto map = [=](BorrowedThread& calls) {
        calls.require("mmap", SYS_mmap, address, kPage, PROT_READ | PROT_EXEC, kFlags);
        return 0;
    };
    return inject(map).has_value();
}

std::optional<ExecAdditions::File> ExecAdditions::give_file(std::string_view content) {
    if (stop_ == JobPolicy::AfterExec::gone || !has_proc_self(pid_)) return std::nullopt;
    auto descriptor = inject([&](BorrowedThread& calls) { return make_memory_file(calls, content); });
    if (!descriptor) return std::nullopt;
    // With the dot, a later dlopen of the same number does not match this path.
    return File{*descriptor, fmt::format("/proc/self/fd/./{}", *descriptor)};
}

}  // namespace omx
