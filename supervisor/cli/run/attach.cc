// The supervisor is a process of its own, as under `omxsup run`: this one only waits for it, so that ^Z stops nobody
// but us, and passes on ^C.
#include "supervisor/cli/run/attach.h"

#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <csignal>

#include "loader/dump/common_files.h"
#include "loader/os/mount_kinds.h"
#include "loader/os/task_status.h"
#include "policy/files/policy_files.h"
#include "policy/programs.h"
#include "protocol/base/descriptor_io.h"
#include "protocol/cluster/daemon_socket.h"
#include "supervisor/links/control/asking.h"
#include "supervisor/links/control/handover_lock.h"
#include "supervisor/process/tracing/seizing.h"
#include "supervisor/job/loop/supervise.h"
#include "supervisor/programs/policy/ineffective_settings.h"
#include "supervisor/links/ssh/tunnel.h"
#include "protocol/base/pidfd.h"
#include "supervisor/base/os/output.h"

namespace omx {

namespace {

// Out of the job that it is in, if any.
Result<HeldProcess> take_over(HomePid pid) {
    auto lock = lock_handover(pid);
    if (!lock) return fail(fmt::format("process {}: {}", pid.value, lock.error().what));
    auto job = supervisor_of(pid);
    HeldProcess held{.pid = pid, .runs = true, .steering = steering_of(pid), .handover_lock = std::move(*lock),
                     .was_in_job = job.has_value()};
    auto let_go = OMX_VALUE(job && job != getpid() ? ask_to_move(pid, Wish::detach, std::to_string(getpid()), false, &held.remote_cpu)
                                         : MovedFrame{});
    held.asleep = std::move(let_go.asleep);
    OMX_TRY(hold_running(held));
    return held;
}

std::vector<HomePid> family_of(HomePid root) {
    std::vector<HomePid> all{root};
    for (size_t i = 0; i < all.size(); i++) std::ranges::copy(children_of(all[i]), std::back_inserter(all));
    return all;
}

// Others that have been made of the same program, and share memory with each other that has no name: it was inherited, and can't
// be on two machines. Who shares a file with one of them, or what a desktop hands around, has its own life.
SharedMappings inherited_memory(HomePid one) {
    auto program = [](HomePid pid) {
        struct stat file{};
        return cached_stat(fmt::format("/proc/{}/exe", pid.value), file) ? std::optional(FileId{file.st_dev, file.st_ino}) : std::nullopt;
    };
    MountView(HomeTid(one.value)).may_reach_servers();
    auto ones = program(one);
    std::vector<HomePid> of_program;
    for (auto pid : all_processes())
        if (ones && program(pid) == ones) of_program.push_back(pid);
    auto mappings = shared_mappings_of(of_program);
    for (auto& [pid, its] : mappings) std::erase_if(its, [](auto& m) { return !m.nameless; });
    return mappings;
}

// A process runs untraced between two jobs. What it starts in that moment belongs to the job, too.
void hold_new_descendants(std::vector<HeldProcess>& all, const std::vector<HomePid>& older) {
    for (size_t i = 0; i < all.size(); i++)
        for (auto child : children_of(all[i].pid)) {
            if (std::ranges::find(older, child) != older.end() || TaskStatus(child).number("TracerPid") != 0) continue;
            if (traces_others(program_of(child))) continue;
            HeldProcess held{.pid = child, .runs = true, .steering = all[i].steering.for_child()};
            (void)hold_running(held);
            if (!held.threads.empty()) all.push_back(std::move(held));
        }
}

// Itself, who shares such memory with it, and with `family` its descendants. With `may_part`, small mappings can become remote.
Result<std::vector<HeldProcess>> hold_all(HomePid root, bool family, bool may_part = false) {
    // Only while we hold no lock, or two supervisors could wait for each other.
    await_handover(root, std::chrono::steady_clock::now() + kHandoverPatience);
    auto older = children_of(root);
    auto first = OMX_VALUE(take_over(root));                                  // which brings it home, with whom it shares memory
    std::vector<HeldProcess> all;
    all.push_back(std::move(first));
    if (all.front().was_in_job) hold_new_descendants(all, older);
    auto mappings = inherited_memory(root);
    if (may_part) drop_separable(mappings, [&](HomePid pid) { return pid == root && all.front().steering.stays_with_sharers(); });
    auto wanted = who_travels_with(root, mappings);
    for (size_t i = 0; i < wanted.size(); i++) {
        if (i > 0) {
            if (std::ranges::find(all, wanted[i], &HeldProcess::pid) != all.end()) continue;
            auto held = take_over(wanted[i]);
            if (!held) continue;                                   // it has ended, or is somebody else's
            all.push_back(std::move(*held));
        }
        if (!family) continue;
        for (auto child : children_of(wanted[i]))
            if (std::ranges::find(wanted, child) == wanted.end())
                std::ranges::copy(who_travels_with(child, mappings), std::back_inserter(wanted));
    }
    return all;
}

// They all go to one node, so their memory goes along.
Result<std::vector<HeldProcess>> hold_together(HomePid root, bool family) {
    auto all = hold_all(root, family);
    if (all && all->size() > 1)
        for (auto& held : *all) held.steering.keep_with_sharers();
    return all;
}

Status may_be_attached(HomePid pid) {
    TaskStatus status(pid);
    if (!status.exists()) return fail(fmt::format("there is no process {}", pid.value));
    if (status.number("Tgid") != static_cast<uint64_t>(pid.value))
        return fail(fmt::format("{} is a thread of process {}", pid.value, status.number("Tgid").value_or(0)));
    auto tracer = status.number("TracerPid").value_or(0);
    if (has_kernels_threads(pid)) return fail(fmt::format("process {} can't leave: {}", pid.value, kHasRing));
    if (tracer && !supervisor_of(pid) && TaskStatus(pid).number("TracerPid") == tracer)
        return fail(fmt::format("process {} is traced by process {}", pid.value, tracer));
    return {};
}

// A copy of its descriptor 2, which its supervisor speaks to: ours is a command's that is over before.
UniqueFd standard_error_of(HomePid pid) {
    return UniqueFd(static_cast<int>(syscall(SYS_pidfd_getfd, open_pidfd(pid.value).get(), STDERR_FILENO, 0)));
}

// ---- while it is away ----

// What a signal's handler needs. Asked to end, a supervisor brings every process home; asked again, it says how far that is.
std::atomic<int> supervisor_end = -1;              // its pidfd
pid_t own_supervisor = 0;
std::atomic<bool> to_end = false, interrupted = false;

std::atomic<int> tie_end = -1;                     // of a balanced job, which has many supervisors: see BalancingOptions

void ask_to_end() {
    if (tie_end >= 0) send(tie_end, "e", 1, MSG_NOSIGNAL | MSG_DONTWAIT);
    else send_signal(supervisor_end, SIGTERM);
}
void bring_home() {
    if (!to_end.exchange(true)) ask_to_end();
}
void on_interrupt(int) {
    int before = errno;
    constexpr std::string_view clear_line = "\r\033[K";           // for the supervisor's answer, over a progress bar
    if (isatty(STDERR_FILENO)) (void)!write(STDERR_FILENO, clear_line.data(), clear_line.size());
    interrupted.exchange(true) ? ask_to_end() : bring_home();
    errno = before;
}

// But for those that are ignored, as under nohup.
void pass_on_interrupts() {
    struct sigaction pass_on{}, now{};
    pass_on.sa_handler = on_interrupt;
    pass_on.sa_flags = SA_RESTART;
    for (int signal : {SIGINT, SIGTERM, SIGHUP})
        if (sigaction(signal, nullptr, &now) == 0 && now.sa_handler != SIG_IGN) sigaction(signal, &pass_on, nullptr);
}

// Until `end` is readable or closed. After an interrupt a terminal shows the progress of the way home.
void wait_for_supervisor(int end, HomePid pid) {
    sigset_t all, usual;
    sigfillset(&all);
    for (bool shown = false;;) {
        sigprocmask(SIG_BLOCK, &all, &usual);      // an interrupt must not come between the look and the wait
        bool shows = interrupted && !std::exchange(shown, true) && isatty(STDERR_FILENO);
        pollfd ended{end, POLLIN, 0};
        bool over = !shows && (ppoll(&ended, 1, nullptr, &usual) >= 0 || errno != EINTR);
        sigprocmask(SIG_SETMASK, &usual, nullptr);
        if (over) return;
        auto tracer = shows ? supervisor_of(pid) : std::nullopt;
        if (tracer && (tie_end >= 0 || *tracer == own_supervisor)) (void)ask_to_move(pid, Wish::detach);
    }
}

Result<int> attach_to_balancer(AttachOptions o) {
    HomePid pid(o.pid);
    auto& balancing = o.job.balancing;
    balancing.daemon = daemon_socket_name();
    if (auto daemon = connect_to_daemon(balancing.daemon); !daemon)
        return fail("attach: neither --to nor $OMXSUP_ON names a node, and " + daemon.error().what);
    auto [ours, theirs] = OMX_VALUE(make_socket_pair(SOCK_STREAM));
    balancing.tie = theirs.get();
    OMX_TRY(start_supervisor(o.job, [&](Features) { return hold_all(pid, o.family); }, SupervisorMemory::copy));
    theirs.reset();
    tie_end = ours.get();
    pass_on_interrupts();
    say_it_moved(pid, "balanced", {});
    wait_for_supervisor(ours.get(), pid);
    return 0;
}

Result<HomePid> hand_over(HomePid pid, RunOptions job, const std::vector<CpuFeatures>& cpu_suspects) {
    job.subject = pid;
    OMX_TRY(may_be_attached(pid));
    auto hold = [&](Features node) {
        auto all = hold_all(pid, false, node.has(Feature::remote_memory));
        if (all) all->front().cpu_suspects = cpu_suspects;
        return all;
    };
    return start_supervisor(job, hold, SupervisorMemory::copy, standard_error_of(pid));
}

// Its new supervisor could not move it, and would start its next programs on the node that it has not gone to. A balanced process
// needs nothing, because the balancer places those.
void put_back(HomePid pid, const JobStanding& was, RunOptions job) {
    if (!was.daemon.empty()) return;
    job.where = was.has_embedded_node ? RunOptions::Where::local_node : RunOptions::Where::on;
    job.node = was.node.empty() ? "" : open_tunnel(was.node, job.patience_s).value_or("");
    bool is_back = (was.has_embedded_node || !job.node.empty()) && hand_over(pid, job, was.cpu_suspects);
    if (!is_back || was.is_away) std::ignore = ask_to_move(pid, is_back ? Wish::away : Wish::home);
}

}  // namespace

Result<MovedFrame> take_on(HomePid pid, RunOptions job) {
    auto former = OMX_VALUE(inheritance_of(pid, job));
    if (former) former->pass_to(job);
    else warn_of_ineffective_settings(job.rules.policy);
    auto supervisor = OMX_VALUE(hand_over(pid, job, former ? former->standing.cpu_suspects : std::vector<CpuFeatures>()));
    if (job.where == RunOptions::Where::home) return MovedFrame{.step = MovedFrame::Step::done};
    auto end = open_pidfd(supervisor.value);
    auto moved = ask_to_move(pid, Wish::away);
    if (moved) return moved;
    if (former) put_back(pid, former->standing, job);
    else send_signal(end.get(), kLetGo);
    return moved;
}

Result<int> run_command(AttachOptions o) {
    HomePid pid(o.pid);
    o.job.subject = pid;
    o.job.rules.policy = load_policy().policy;
    o.job.allows_richer_cpus |= o.job.rules.policy.allows_richer_cpus();
    OMX_TRY(may_be_attached(pid));
    warn_of_ineffective_settings(o.job.rules.policy);
    if (o.job.where == RunOptions::Where::home) return attach_to_balancer(o);
    auto job = o.job;
    job.node = OMX_VALUE(open_tunnel(job.node, job.patience_s));
    auto hold = [&](Features) { return hold_together(pid, o.family); };
    auto supervisor = OMX_VALUE(start_supervisor(job, hold, SupervisorMemory::copy));
    auto end = open_pidfd(supervisor.value);
    supervisor_end = end.get();
    own_supervisor = supervisor.value;
    pass_on_interrupts();
    int status = 0;
    bool some_away = false;
    for (auto each : o.family ? family_of(pid) : std::vector{pid}) {
        if (interrupted) break;
        auto moved = ask_to_move(each, Wish::away);
        some_away |= moved.has_value();
        if (moved) say_it_moved(each, "away", *moved);
        else if (int failure = exit_status_of(Status(std::unexpected(moved.error()))); each == pid) status = failure;
    }
    if (status != 0 && some_away) bring_home();
    else if (status != 0) send_signal(end.get(), kLetGo);
    if (end) wait_for_supervisor(end.get(), pid);
    return interrupted ? 0 : status;
}

}  // namespace omx
