#include "supervisor/lifecycle/tasks/deferred_stops.h"

#include <fcntl.h>
#include <fmt/core.h>
#include <sys/ptrace.h>
#include <sys/wait.h>

#include "loader/os/mount_kinds.h"
#include "loader/tracing/next_stop.h"
#include "loader/tracing/tracee.h"
#include "supervisor/base/slow_io/file_threads.h"
#include "supervisor/files/contents/file_lookups.h"
#include "supervisor/lifecycle/exec/libuv_rings.h"
#include "supervisor/process/open_files/kept_files.h"
#include "supervisor/process/records/new_program.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/records/program_traits.h"
#include "supervisor/process/records/served_programs.h"
#include "supervisor/programs/mpi/mpi_programs.h"
#include "supervisor/programs/policy/job_policy.h"
#include "supervisor/programs/wide/pinning_calls.h"

namespace omx {
namespace {

// It runs on a file thread.
ServedProgram read_served_program(HomePid pid) {
    ServedProgram program;
    const UniqueFd file(open(fmt::format("/proc/{}/exe", pid.value).c_str(), O_RDONLY | O_CLOEXEC));
    if (!file) return program;
    program.is_read = true;
    add_privileges_and_sanitizer(file.get(), program);
    add_program_traits(file.get(), program);
    add_libuv(file.get(), program);
    program.sets_affinity = sets_affinity(file.get());
    program.pinning_calls = pinning_calls_in(file.get());
    program.is_plain_mpich = is_plain_mpich_program(file.get());
    return program;
}

// A main thread may also exit alone, or for another thread's exec.
bool ends_with_main_thread(const DeputyProcess& p, const DeputyThread& main) {
    return p.state.is_exiting() || (p.state.is_remote() && !main.exit_expected && !p.state.is_in_exec());
}

}  // namespace

bool DeferredStops::defers(HomeTid tid, int status) {
    // It has been killed, so its former stop is over.
    if (held_.erase(tid)) take_put_back_stop(tid);
    int event = WIFSTOPPED(status) ? tracee::event_of(status) : 0;
    const HomePid pid(tid.value);
    const auto* p = event == PTRACE_EVENT_EXEC || event == PTRACE_EVENT_EXIT ? table_.process(pid) : nullptr;
    const auto* main = p ? table_.thread(tid) : nullptr;
    if (!p) return false;
    Held held{.number = ++last_number_};
    auto done = [this, tid, number = held.number] { on_work_done(tid, number); };
    // Whoever waits for the process may unmount its files next.
    lookups_.forget(pid);
    if (event == PTRACE_EVENT_EXEC || (main && ends_with_main_thread(*p, *main))) kept_.forget(pid);
    held.awaited = FileThreads::of_this_process().after_recent_closes(done);
    if (event == PTRACE_EVENT_EXEC) {
        held.awaited += lookups_.look_up(pid, done, true);
        held.awaited += has_seen_file_servers() && read_program(pid, held.number);
        held.for_policy = policy_.prepare_for_exec(*p, done);
        held.awaited += held.for_policy != nullptr;
        held.for_mpi = mpi_.prepare_for_exec(*p, done);
        held.awaited += held.for_mpi != nullptr;
    }
    if (!held.awaited) return false;
    held_[tid] = held;
    put_back_stop(tid, status);
    return true;
}

bool DeferredStops::read_program(HomePid pid, uint64_t number) {
    struct stat file{};
    const bool is_wide = table_.process(pid)->steering.is_wide;
    auto known = served_program_of(pid);
    if (!known || (known->is_read && (!is_wide || known->pinning_calls.empty()))) return false;
    if (!cached_stat(fmt::format("/proc/{}/exe", pid.value), file)) return false;
    auto program = std::make_shared<ServedProgram>(*known);
    auto read = [program, pid, is_wide] {
        if (!program->is_read) *program = read_served_program(pid);
        if (is_wide) copy_pages_of_pinning_calls(pid, program->pinning_calls);
    };
    auto finish = [this, program, pid, number] {
        const HomeTid tid(pid.value);
        if (is_held(tid, number) && has_put_back_stop(tid)) remember_served_program(pid, *program);
        on_work_done(tid, number);
    };
    return FileThreads::of_this_process().run(file.st_dev, read, finish);
}

bool DeferredStops::is_held(HomeTid tid, uint64_t number) const {
    auto held = held_.find(tid);
    return held != held_.end() && held->second.number == number;
}

void DeferredStops::on_work_done(HomeTid tid, uint64_t number) {
    if (!is_held(tid, number) || --held_.at(tid).awaited > 0) return;
    const auto until_handled = held_.extract(tid);
    if (auto status = take_put_back_stop(tid)) on_stop_(tid, *status);
}

}  // namespace omx
