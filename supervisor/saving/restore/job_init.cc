#include "supervisor/saving/restore/job_init.h"

#include <poll.h>
#include <sched.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include <algorithm>
#include <random>

#include "loader/os/task_status.h"
#include "loader/restore/restore.h"
#include "loader/tracing/tracee.h"
#include "protocol/base/child_process.h"
#include "supervisor/base/os/terminal.h"
#include "supervisor/process/open_files/pid_view.h"
#include "supervisor/saving/dump/job_past.h"
#include "supervisor/saving/dump/process_census.h"
#include "supervisor/saving/file/fresh_pids.h"
#include "supervisor/saving/restore/tree_builder.h"

namespace omx {
namespace {

constexpr const char* kPidMaxFile = "/proc/sys/kernel/pid_max";

struct BuildReport {
    RawText error;
    ParkedJob parked;
    JobClocks clocks;
};

// What the init has from the process that has started it.
struct InitSetup {
    int lifeline = -1, statuses = -1, sign = -1;
    uid_t user = geteuid();
    gid_t group = getegid();
    bool has_user_namespace = false;
    CapabilitySets capabilities{};
    bool shows_progress = owns_terminal();
    pid_t command = getpid();
    pid_t pid_max = static_cast<pid_t>(kernel_setting(kPidMaxFile, 0));
};

// CLOCK_MONOTONIC goes on from where it was, and CLOCK_BOOTTIME counts the time in between, as after a suspend.
Result<JobClocks> enter_namespaces(const InitSetup& setup, const SavedMachine& then) {
    constexpr int64_t kSecond = 1'000'000'000;
    if (setup.has_user_namespace) {
        OMX_TRY(write_text_file("/proc/self/setgroups", "deny"));
        OMX_TRY(write_text_file("/proc/self/uid_map", fmt::format("{0} {0} 1", setup.user)));
        OMX_TRY(write_text_file("/proc/self/gid_map", fmt::format("{0} {0} 1", setup.group)));
    }
    if (mount(nullptr, "/", nullptr, MS_REC | MS_SLAVE, nullptr) < 0 ||
        mount("proc", "/proc", "proc", MS_NOSUID | MS_NODEV | MS_NOEXEC, nullptr) < 0)
        return fail_errno("the job cannot get a /proc of its own, as in most containers");
    auto now = describe_machine();
    auto [own_monotonic, own_boottime] = clock_offsets_of("self");
    struct stat time_namespace{};
    if (unshare(CLONE_NEWTIME) < 0 || stat("/proc/self/ns/time_for_children", &time_namespace) < 0)
        return fail_errno("the job cannot get a time namespace");
    JobClocks clocks{time_namespace.st_ino, std::max(then.monotonic_ns - now.monotonic_ns, then.raw_ns - now.raw_ns),
                     then.boottime_ns - now.boottime_ns + std::max<int64_t>(0, now.realtime_ns - then.realtime_ns)};
    auto line = [](const char* clock, int64_t ns) {
        int64_t rest = (ns % kSecond + kSecond) % kSecond;
        return fmt::format("{} {} {}\n", clock, (ns - rest) / kSecond, rest);
    };
    OMX_TRY(write_text_file("/proc/self/timens_offsets", line("monotonic", own_monotonic + clocks.monotonic_ns) +
                                                             line("boottime", own_boottime + clocks.boottime_ns)));
    return clocks;
}

// Returns false when no child is left.
bool reap_children(pid_t root, int statuses, int how) {
    int status = 0;
    pid_t child = 0;
    while ((child = waitpid(-1, &status, how | WUNTRACED | __WALL)) > 0)
        if (child == root) std::ignore = write(statuses, &status, sizeof status);
    return child == 0;
}

// The kernel lays out a new program's memory by its stack limit, and all processes inherit the seed's layout. Its
// capabilities are for the injected calls, and for the user's own, which can only be kept or dropped.
[[noreturn]] void become_seed(const InitSetup& setup, const SavedJob& job) {
    for (int signal = 1; signal < NSIG; signal++) {
        SignalAction none;
        syscall(SYS_rt_sigaction, signal, &none, nullptr, sizeof none.mask);
    }
    rlimit stack{};
    getrlimit(RLIMIT_STACK, &stack);
    rlim_t largest = 1 << 20;
    for (const auto& process : job.processes) largest = std::max(largest, process.limits[RLIMIT_STACK].rlim_cur);
    stack.rlim_cur = std::min(largest, stack.rlim_max);
    setrlimit(RLIMIT_STACK, &stack);
    __user_cap_header_struct version{_LINUX_CAPABILITY_VERSION_3, 0};
    if (CapabilitySets sets{}; setup.has_user_namespace && syscall(SYS_capget, &version, sets.data()) == 0) {
        for (auto& set : sets) set.inheritable = set.permitted;
        syscall(SYS_capset, &version, sets.data());
        for (unsigned capability = 0; capability < 64; capability++)
            if (capability == CAP_SYS_ADMIN || capability == CAP_SYS_PTRACE ||
                (setup.capabilities.at(capability / 32).permitted >> capability % 32 & 1))
                prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE, capability, 0, 0);
    }
    int stub = memfd_create("omxsup-stub", MFD_CLOEXEC);
    std::string name = "omxsup";
    std::array<char*, 2> words{name.data(), nullptr};
    if (write(stub, stub_elf().data(), stub_elf().size()) > 0) fexecve(stub, words.data(), &words[1]);
    _exit(1);
}

// The stand-in makes the seed, which waits until it has been seized.
Status start_seed(const InitSetup& setup, const SavedJob& job, const TreePlan& plan) {
    auto [ours, theirs] = OMX_VALUE(make_socket_pair(SOCK_STREAM));
    char word = 0;
    OMX_TRY(choose_next_id(plan.stand_in));
    pid_t stand_in = fork();
    if (stand_in == 0) {
        if (plan.stand_in_leads_session) setsid();
        if (plan.stand_in_leads_group) setpgid(0, 0);
        if (choose_next_id(plan.seed) && fork() == 0) {
            if (write(theirs.get(), &word, 1) != 1 || read(theirs.get(), &word, 1) != 1) _exit(1);
            become_seed(setup, job);
        }
        std::ignore = close_descriptors_except({setup.statuses});
        reap_children(job.root, setup.statuses, 0);
        _exit(0);
    }
    theirs.reset();
    if (stand_in != plan.stand_in || read(ours.get(), &word, 1) != 1)
        return fail(fmt::format("pid {} cannot be chosen (is kernel.pid_max lower?)", plan.stand_in));
    OMX_TRY(tracee::seize(HomePid(plan.seed)));
    return write(ours.get(), &word, 1) == 1 ? Status() : fail_errno("starting the first process");
}

// Returns the job's past with the range of pids that begins now.
JobPast begin_fresh_pids(const InitSetup& setup, const SavedJob& job, const TreePlan& plan) {
    // Since Linux 6.14 the namespace has a limit of its own, but nodes have only been asked for the machine's.
    if (plan.highest_id < setup.pid_max) std::ignore = write_text_file(kPidMaxFile, std::to_string(setup.pid_max));
    auto past = job.notes.past;
    if (!past.began_ns) past.began_ns = job.machine.realtime_ns;
    auto used = past.pids;
    used.push_back({setup.command, setup.command});
    for (const auto& process : job.processes) used.push_back({process.pid, process.pid});
    pid_t first = first_fresh_pid(used, setup.pid_max, std::random_device()());
    std::ignore = choose_next_id(first);
    past.pids.push_back({first, first});
    return past;
}

Result<BuildReport> build_job(const InitSetup& setup, SaveReader& reader, UniqueFd& past) {
    for (auto resource : {RLIMIT_NOFILE, RLIMIT_AS, RLIMIT_DATA, RLIMIT_FSIZE, RLIMIT_NPROC, RLIMIT_SIGPENDING})
        if (rlimit limit{}; getrlimit(resource, &limit) == 0)
            limit.rlim_cur = limit.rlim_max, setrlimit(resource, &limit);
    auto plan = plan_tree(reader.job());
    auto clocks = OMX_VALUE(plan ? enter_namespaces(setup, reader.job().machine) : std::unexpected(plan.error()));
    OMX_TRY(start_seed(setup, reader.job(), *plan));
    TransferMeter meter(setup.shows_progress);
    auto parked = OMX_VALUE(build_tree(*plan, reader, setup.capabilities, meter));
    past = file_with_past(begin_fresh_pids(setup, reader.job(), *plan));
    return BuildReport{{}, std::move(parked), clocks};
}

[[noreturn]] void run_init(const InitSetup& setup, SaveReader& reader) {
    uint64_t all = ~uint64_t{0}, children = uint64_t{1} << (SIGCHLD - 1);
    syscall(SYS_rt_sigprocmask, SIG_SETMASK, &all, nullptr, sizeof all);
    std::signal(SIGCHLD, SIG_DFL);
    prctl(PR_SET_NAME, std::string(kRestoredInitName).c_str());
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    UniqueFd past;
    auto report = build_job(setup, reader, past);
    auto body = to_bytes(report ? *report : BuildReport{RawText(report.error().what)});
    prctl(PR_SET_PDEATHSIG, 0);
    std::ignore = chdir("/");
    std::ignore = close_descriptors_except({setup.lifeline, setup.statuses, setup.sign, past.get()});
    if (!write_text(setup.lifeline, {reinterpret_cast<const char*>(body.data()), body.size()}, "") || !report) _exit(1);
    shutdown(setup.lifeline, SHUT_WR);
    std::array<pollfd, 2> events{
        {{static_cast<int>(syscall(SYS_signalfd4, -1, &children, sizeof children, 0)), POLLIN, 0},
         {setup.lifeline, POLLIN, 0}}};
    while (reap_children(reader.job().root, setup.statuses, WNOHANG)) {
        signalfd_siginfo scrap{};
        poll(events.data(), events.size(), -1);
        if (events[0].revents) std::ignore = read(events[0].fd, &scrap, sizeof scrap);
        // The end of an init kills its namespace.
        if (events[1].revents && read(std::exchange(events[1].fd, -1), &scrap, 1) != 1) break;
    }
    _exit(0);
}

pid_t fork_init(InitSetup& setup) {
    __user_cap_header_struct version{_LINUX_CAPABILITY_VERSION_3, 0};
    syscall(SYS_capget, &version, setup.capabilities.data());
    setup.has_user_namespace = setup.user != 0 || !(setup.capabilities[0].effective >> CAP_SYS_ADMIN & 1);
    auto flags = CLONE_NEWPID | CLONE_NEWNS | SIGCHLD | (setup.has_user_namespace ? CLONE_NEWUSER : 0);
    return static_cast<pid_t>(syscall(SYS_clone, flags, 0, 0, 0, 0));
}

}  // namespace

Status JobInit::check_namespaces() {
    InitSetup setup;
    pid_t pid = fork_init(setup);
    if (pid == 0) _exit(enter_namespaces(setup, describe_machine()) && choose_next_id(2) ? 0 : 1);
    return pid > 0 && reap_child(pid) == 0 ? Status()
                                           : fail("this machine does not allow the namespaces that a restore needs");
}

Result<JobInit> JobInit::start(SaveReader& reader, UniqueFd sign) {
    auto [ours, its] = OMX_VALUE(make_socket_pair(SOCK_STREAM));
    auto statuses = OMX_VALUE(make_pipe());
    JobInit init;
    init.lifeline_ = std::move(ours);
    init.statuses_ = std::move(statuses.reader);
    InitSetup setup{its.get(), statuses.writer.get(), sign.get()};
    pid_t pid = fork_init(setup);
    if (pid == 0) run_init(setup, reader);
    if (pid < 0) return fail_errno("the job cannot get its namespaces (see `omxsup doctor`)");
    its.reset();
    const auto body = read_to_end(init.lifeline_.get()).value_or("");
    auto report = from_bytes<BuildReport>(std::as_bytes(std::span(body)));
    if (!report || !report->error.bytes.empty()) {
        waitpid(pid, nullptr, 0);
        return fail(report ? report->error.text() : "its init has died; is there enough memory?");
    }
    init.parked_ = std::move(report->parked), init.clocks_ = report->clocks;
    init.find_outer_ids(HomePid(pid));
    for (auto& thread : init.parked_.threads) thread.tid = init.outer_id(thread.tid.value);
    for (auto& sleep : init.parked_.asleep) sleep.tid = init.outer_id(sleep.tid.value);
    return init;
}

void JobInit::find_outer_ids(HomePid init) {
    auto its = namespace_of(HomeTid(init.value), "pid");
    for (auto pid : all_processes())
        for (auto tid : namespace_of(HomeTid(pid.value), "pid") == its ? tasks_of(pid) : std::vector<HomeTid>())
            if (auto ids = TaskStatus(tid).ids(); !ids.empty()) outer_ids_[ids.back()] = tid;
}

HomeTid JobInit::outer_id(pid_t inner) const { return outer_ids_.contains(inner) ? outer_ids_.at(inner) : HomeTid(); }

void JobInit::release() { send(lifeline_.get(), "", 1, MSG_NOSIGNAL); }

}  // namespace omx
