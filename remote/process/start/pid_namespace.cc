#include "remote/process/start/pid_namespace.h"

#include <fcntl.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <array>
#include <charconv>

#include "loader/os/cpu_usage.h"
#include "loader/tracing/bare_call.h"
#include "protocol/base/pidfd.h"

namespace omx {
namespace {

// The file acts on the pid namespace of its writer.
bool write_last_id(int ns_last_pid, pid_t id) {
    std::array<char, 16> text{};
    auto bytes = std::to_chars(text.begin(), text.end(), id).ptr - text.begin();
    return pwrite(ns_last_pid, text.data(), static_cast<size_t>(bytes), 0) == bytes;
}

// A process group keeps the id of its leader when that has ended.
bool is_id_free(pid_t id) { return bare_call(SYS_kill, id, 0) == -ESRCH && bare_call(SYS_kill, -id, 0) == -ESRCH; }

// The caller waits until the child has ended or executes a program, so the child may use the C library.
template <size_t StackBytes, class Work>
pid_t start_vforked(Work work, int clone_flags) {
    alignas(16) std::array<std::byte, StackBytes> stack{};
    auto run = [](void* argument) { return (*static_cast<Work*>(argument))() ? 0 : 1; };
    return start_process({run, &work, stack}, clone_flags | CLONE_VFORK);
}

// Runs the function in a child. That child's ids are free again afterwards.
template <size_t StackBytes, class Function>
bool succeeds_in_child(const Function& function) {
    int status = -1;
    if (pid_t child = start_vforked<StackBytes>(function, CLONE_FILES); child > 0)
        TEMP_FAILURE_RETRY(waitpid(child, &status, 0));
    return status == 0;
}

constexpr size_t kChildStackBytes = 32 << 10;

// A kernel gives out the ids below 300 only once, and on a whole machine mostly to its own threads.
pid_t id_for_idle_init(HomePid guest) {
    constexpr pid_t kReservedIds = 300, kYoungNamespaceIds = 1000;
    for (pid_t id = kReservedIds - 1; guest.value > kYoungNamespaceIds && id > kLastHelperId; id--)
        if (is_id_free(id)) return id;
    auto id = static_cast<pid_t>(std::strtol(read_proc_file("/proc/sys/kernel/pid_max").c_str(), nullptr, 10)) - 1;
    while (id > kReservedIds && (id == guest.value || !is_id_free(id))) id--;
    return id;
}

}  // namespace

Status choose_next_id(int ns_last_pid, pid_t number) {
    return write_last_id(ns_last_pid, number - 1) ? Status() : fail_errno("can't write ns_last_pid");
}

pid_t start_process(const ProcessStart& start, int clone_flags) {
    auto make = [&](int sharing) {
        return clone(start.function, start.stack.data() + start.stack.size(), clone_flags | sharing | SIGCHLD,
                     start.argument);
    };
    pid_t child = start.may_share_memory ? make(CLONE_VM) : -1;
    // Before Linux 6.2 a child that shares our memory cannot enter another time namespace.
    return child < 0 && (!start.may_share_memory || errno == EINVAL) ? make(0) : child;
}

Result<std::shared_ptr<PidNamespace>> PidNamespace::of_init(pid_t init, int ns_last_pid) {
    std::shared_ptr<PidNamespace> made(new PidNamespace);
    made->ns_last_pid_ = ns_last_pid;
    made->users_.reset(open(fmt::format("/proc/{}/ns/user", init).c_str(), O_RDONLY | O_CLOEXEC));
    made->pids_.reset(open(fmt::format("/proc/{}/ns/pid", init).c_str(), O_RDONLY | O_CLOEXEC));
    if (!made->users_ || !made->pids_) return fail_errno("this node can't open a container's pid namespace");
    return made;
}

Result<std::shared_ptr<PidNamespace>> PidNamespace::with_idle_init(const char* program, HomePid guest,
                                                                   int ns_last_pid) {
    auto execute = [program] {
        const std::array<const char*, 3> words{program, "infinity", nullptr};
        bare_call(SYS_close_range, 0, ~0U, 0);
        return bare_call(SYS_execve, program, words.data(), &words.back()) == 0;
    };
    OMX_TRY(choose_next_id(ns_last_pid, id_for_idle_init(guest)));
    pid_t init = start_vforked<kChildStackBytes>(execute, kCloneFlags);
    if (init < 0) return fail_errno("this node can't make a pid namespace for a container");
    auto handle = open_pidfd(init);
    auto made = handle ? of_init(init, ns_last_pid) : fail_errno("pidfd_open");
    made ? void((*made)->idle_init_ = std::move(handle)) : void(kill(init, SIGKILL));
    return made;
}

// The worker's loop reaps it.
PidNamespace::~PidNamespace() {
    if (idle_init_) send_signal(idle_init_.get(), SIGKILL);
}

// Only a member can choose the inner id, and only the children of a process that has joined become members.
Status PidNamespace::choose_next_ids(pid_t outer, pid_t inner) const {
    auto choose = [&] {
        // The first write fails if the id is not below pid_max.
        return (bare_call(SYS_getpid) == inner || is_id_free(inner)) && write_last_id(ns_last_pid_, inner + 1) &&
               write_last_id(ns_last_pid_, inner - 1);
    };
    auto join = [&] {
        return setns(users_.get(), CLONE_NEWUSER) == 0 && setns(pids_.get(), CLONE_NEWPID) == 0 &&
               succeeds_in_child<kChildStackBytes>(choose);
    };
    if (!is_id_free(outer) || !succeeds_in_child<2 * kChildStackBytes>(join))
        return fail(fmt::format("this node can't give a task the id {}, and {} in its container", outer, inner));
    return choose_next_id(ns_last_pid_, outer);
}

Status PidNamespace::start_member(const ProcessStart& start, pid_t outer, pid_t inner) const {
    OMX_TRY(choose_next_ids(outer, inner));
    OMX_TRY(choose_next_id(ns_last_pid_, outer + 1));
    auto join = [&] {
        if (!write_last_id(ns_last_pid_, outer - 1) || setns(users_.get(), CLONE_NEWUSER) < 0 ||
            setns(pids_.get(), CLONE_NEWPID) < 0)
            return false;
        pid_t member = start_process(start, CLONE_PARENT);
        if (member <= 0 || member == outer) return member == outer;
        // It must not outlive its stack.
        const auto handle = open_pidfd(member);
        if (kill(member, SIGKILL) == 0) await_exit(handle.get());
        return false;
    };
    return succeeds_in_child<kChildStackBytes>(join) ? Status() : fail("this node can't make a process in a container");
}

}  // namespace omx
