#include "protocol/recorder/flight_log.h"
#include "remote/daemon/main/session.h"
#include "loader/image/hard_limits.h"
#include "loader/os/cpu.h"
#include "loader/vdso/node_vdso.h"
#include "loader/image/cpu_needs.h"
#include "protocol/wire/release_check.h"
#include "protocol/base/allowance.h"
#include "protocol/base/stderr.h"
#include "protocol/security/handshakes.h"
#include "remote/base/debug.h"
#include "remote/base/node_log.h"
#include "protocol/transport/pass_socket.h"
#include "remote/process/traps/reliable_notifications.h"
#include "remote/daemon/helpers/own_limits.h"
#include "remote/daemon/main/sandbox.h"
#include "remote/base/scheduling.h"
#include "remote/process/records/stop_signals.h"
#include "remote/worker/worker.h"
#include <algorithm>
#include <csignal>
#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/utsname.h>
#include <sys/wait.h>

namespace omx {
namespace {

constexpr int kHandshakeMs = 10'000;
constexpr uint32_t kGreatestPidMax = 1u << 22;                 // of any Linux
constexpr uint32_t kLongestGrace = 86400;                      // seconds

void complain(const std::string& line) { print_to_stderr("omxsup node: {}\n", line); }

bool foregoes(const NodeOptions& options, std::string_view what) {
    return std::ranges::find(options.without, what) != options.without.end();
}

LoopKind loop_kind(const std::string& link) {
    if (link == "io_uring") return LoopKind::io_uring;
    return link == "epoll" ? LoopKind::epoll : LoopKind::automatic;
}

void take_link(SessionSetup& setup) {
    auto taken = take_socket(setup.door.get());
    if (taken.number == kKeyComesFirst) {
        bool is_whole = read(taken.socket.get(), &setup.key.emplace(), sizeof(LinkKey)) == sizeof(LinkKey);
        taken = is_whole ? take_socket(setup.door.get()) : PassedSocket{};
    }
    setup.socket = std::move(taken.socket);
}

// Null if the peer does not know the job's secret.
std::unique_ptr<Channel> channel_of(SessionSetup& setup, unsigned patience_s) {
    if (!setup.key) return plain_channel(std::move(setup.socket), patience_s);
    auto channel = TlsChannel::with_secret(std::move(setup.socket), *setup.key, TlsSide::server, kFirstConnection, patience_s);
    auto deadline = std::chrono::steady_clock::now() + std::chrono::milliseconds(kHandshakeMs);
    auto shaken = channel ? (*channel)->shake_hands_until(deadline) : std::unexpected(channel.error());
    if (shaken) return std::move(*channel);
    complain(fmt::format("a job did not begin: {}", shaken.error().what));
    return nullptr;
}

// Waits until the peer has read the refusal: closing a TCP socket with unread bytes in it (its hello) would reset the
// connection, and the reset may overtake what we said.
void let_peer_read(int socket) {
    shutdown(socket, SHUT_WR);
    timeval patience{1, 0};
    setsockopt(socket, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof patience);
    int flags = fcntl(socket, F_GETFL);
    if (flags >= 0) fcntl(socket, F_SETFL, flags & ~O_NONBLOCK);
    char rest[4096];
    auto until = std::chrono::steady_clock::now() + std::chrono::seconds(patience.tv_sec);
    while (read(socket, rest, sizeof rest) > 0 && std::chrono::steady_clock::now() < until) {}
}

void refuse(Link& link, const std::string& reason) {
    complain(fmt::format("refused a job: {}", reason));
    link.send(FrameType::refuse, 0, Refuse{reason});
    (void)link.flush(1000);
    let_peer_read(link.fd());
}

Result<Hello> read_hello(Link& link) {
    auto frame = OMX_VALUE(link.receive_wait(kHandshakeMs));
    if (frame.type != FrameType::hello) return fail(fmt::format("home began with a {} frame", name(frame.type)));
    return decode<Hello>(frame.body);
}

// Why a guest of that home can't run here; nothing: it can.
Status acceptable(const Hello& home, const NodeOptions& options, Hello& ours) {
    ours.version = OMX_VALUE(version_with(home, "home", "this node"));
    ours.features.bits &= home.features.bits;
    if (foregoes(options, "pins")) ours.features.add(Feature::no_pins);
    if (foregoes(options, "file-snapshots")) ours.features.add(Feature::no_file_snapshots);
    if (foregoes(options, "container-cache")) ours.features.add(Feature::no_container_cache);
    ours.hard_limits = own_hard_limits();
    if (!describe(ours.hard_limits).empty()) ours.features.add(Feature::has_limits);
    if (home.pid_max == 0 || home.pid_max > kGreatestPidMax)
        return fail(fmt::format("home's hello makes no sense: process numbers up to {}", home.pid_max));
    if (home.cpus == 0 || home.cpus > CpuSet::kMostCpus)
        return fail(fmt::format("home's hello makes no sense: {} CPUs", home.cpus));
    if (ours.pid_max < home.pid_max) ours.pid_max = pid_max_at_least(home.pid_max).value_or(ours.pid_max);
    if (ours.pid_max < home.pid_max)
        return fail(fmt::format("home has process numbers up to {}, this node only up to {}: raise kernel.pid_max here",
                                home.pid_max, ours.pid_max));
    if (options.ignore_cpu) return {};
    OMX_TRY(check_register_saving(ours.cpu, home.cpu));
    if (auto exposed = features_exposed(ours.cpu, home.cpu); !exposed.empty() && !home.allows_richer_cpu)
        return fail(fmt::format("this node's CPU has features that home's lacks ({}), and can't hide them. Run from the newer "
                                "machine on the older one, or add --allow-richer-cpus", exposed));
    return {};
}

Status adapt_to_home(WorkerSetup& worker, const Hello& home, const Hello& ours, const NodeOptions& options) {
    worker.features = ours.features;
    worker.cpu = CpuDifference(ours.cpu, home.cpu);
    worker.loads_code_at_home = home.allows_richer_cpu && !features_exposed(ours.cpu, home.cpu).empty();
    CpuNumbers homes{foregoes(options, "cpu-numbers") ? 1 : home.cpus, home.memory_nodes};
    worker.scheduling->keep_within(homes);
    if (!worker.scheduling->needs_folding()) return {};
    worker.filter = OMX_VALUE(build_filter(true, worker.uses_stops));
    worker.numbering = std::make_unique<CpuNumbering>(homes);
    worker.clocks.fold_cpu_numbers(homes.cpus, homes.memory_nodes);
    return {};
}

// They must have ended when home says so.
std::chrono::milliseconds guests_grace(const Hello& home) {
    return std::chrono::milliseconds(std::min(home.grace_s, kLongestGrace)) * 1000 * 5 / 6;
}

Hello our_hello(const NodeOptions& options) {
    utsname system{};
    uname(&system);
    Hello h;
    h.uid = geteuid();
    h.cpu = cpu_features();
    if (auto changed = change_features(h.cpu, options.test_cpu); !changed) complain(changed.error().what);
    h.host = node_name(options);
    h.kernel = system.release;
    h.features = Features::all();
    for (auto [name, feature] : {std::pair("write-behind", Feature::write_behind), {"read-ahead", Feature::read_ahead},
                                 {"local-pipes", Feature::local_pipes}, {"user-files", Feature::user_files}, {"pieces", Feature::pieces},
                                 {"large-mappings", Feature::large_mappings}, {"direct-access", Feature::exports},
        {"remote-memory", Feature::remote_memory}, {"checkpoints", Feature::checkpoints}, {"containers", Feature::containers},
        {"peer-links", Feature::peer_links}, {"compression", Feature::compression}, {"families", Feature::families}})
        if (foregoes(options, name)) h.features.remove(feature);
    return h;
}

void tell(const UniqueFd& news, const std::string& text) {
    if (news && write(news.get(), text.data(), text.size()) < 0) OMX_DEBUG("the daemon doesn't listen");
}

// What doesn't depend on whose job it will be.
struct Readiness {
    WorkerSetup worker;
    std::unique_ptr<Loop> loop;
    Hello ours;
};

// Inside the sandbox. Everything that can fail before the first frame has been done.
int serve(SessionSetup setup, const NodeOptions& options, Readiness ready) {
    auto& [worker_setup, loop, ours] = ready;
    auto channel = channel_of(setup, options.patience_s);
    if (!channel) return 1;
    Link link(std::move(channel), *loop);
    StopSignalWatch stop(*loop, [&link] { link.send(FrameType::ending, 0, View()); });
    auto home = read_hello(link);
    if (!home && home.error().code == ECONNRESET) {               // nobody is there to be told
        complain(fmt::format("a job did not begin: {}", home.error().what));
        return 1;
    }
    if (!home) { refuse(link, fmt::format("home's hello makes no sense: {}", home.error().what)); return 1; }
    if (!setup.exports) ours.features.remove(Feature::exports);
    worker_setup.exports = std::move(setup.exports);
    auto fine = acceptable(*home, options, ours);
    if (fine) fine = adapt_to_home(worker_setup, *home, ours, options);
    if (!fine) { refuse(link, fine.error().what); return 1; }
    if (setup.cache) worker_setup.cache.emplace(std::move(setup.cache));
    worker_setup.has_daemon = setup.news.valid();
    worker_setup.side_door = std::move(setup.side_door);
    worker_setup.patience_s = options.patience_s;
    worker_setup.grace = guests_grace(*home);
    worker_setup.orphan_time = std::chrono::seconds(options.orphan_seconds);
    worker_setup.lanes = options.lanes;
    worker_setup.tasks = setup.tasks;
    auto owner = worker_setup.owner = setup.news ? fmt::format("user {}@{}", home->uid, home->host) : "";
    ours.cpus = static_cast<uint32_t>(worker_setup.scheduling->usable_cpus());
    ours.asked = worker_setup.clocks.now();
    ours.token = setup.token;
    if (home->grace_s) link.keep_unseen();
    if (ours.features.has(Feature::compression)) link.allow_compression();
    link.send(FrameType::hello, 0, ours);
    tell(setup.news, fmt::format("job {} of {}\n{}\n{}", home->job, owner, printable(home->command.substr(0, 400)), home->boot_id));  // home waits for the hello, and the daemon for nothing
    setup.news.reset();
    if (!owner.empty()) node_log(fmt::format("job {} of {} begins: {}", home->job, owner, home->command));
    if (debugging()) echo_events([](const FlightEntry& entry) { OMX_DEBUG("{}: {}", entry.id, FlightLabel(entry).text()); });
    OMX_DEBUG("job {} of {}: {} (loop: {})", home->job, home->host, home->command, loop->kind());
    Worker worker(std::move(worker_setup), *loop, link);
    auto ended = worker.run();
    if (!ended) complain(fmt::format("job {} of {}: {}", home->job, home->host, ended.error().what));
    return ended ? 0 : 1;
}

Result<WorkerSetup> lock_in(const SessionSetup& setup, const NodeOptions& options, int report) {
    WorkerSetup w;
    w.sync_wake_up = !foregoes(options, "sync-wake-up");
    w.waitid = !foregoes(options, "waitid");
    w.procmap_query = !foregoes(options, "procmap-query");
    w.lends_memory = !foregoes(options, "lent-memory");
    w.load = !foregoes(options, "load");
    w.quiet_clones = !foregoes(options, "quiet-clones");
    w.precopy = !foregoes(options, "precopy");
    w.rooms = !foregoes(options, "rooms");
    w.write_tracking = !foregoes(options, "write-tracking");
    w.snapshots = !foregoes(options, "snapshots");
    auto lazily = lazy_mappings_work();
    if (!lazily) OMX_DEBUG("big files are fetched whole: {}", lazily.error().what);
    w.userfaultfd = lazily && !foregoes(options, "userfaultfd");
    w.lazy_above = options.lazy_above, w.lazy_bytes = options.lazy_bytes;
    w.scheduling = OMX_VALUE(SchedulingHere::of_this_node(options.all_cpus));
    w.guest_nice = options.guest_nice;
    if (w.guest_nice) w.scheduling->keep_nicer_than(w.guest_nice);
    OMX_TRY(enter_empty_root());
    w.ns_last_pid.reset(open("/proc/sys/kernel/ns_last_pid", O_WRONLY | O_CLOEXEC));
    if (!w.ns_last_pid) return fail_errno("can't open ns_last_pid (a kernel without CONFIG_CHECKPOINT_RESTORE?)");
    auto offsets = OMX_VALUE(unshare_time());
    w.clocks = OMX_VALUE(GuestClocks::make(std::move(offsets), options.test_skew[0]));
    w.uses_stops = foregoes(options, "killable-recv") || !notifications_are_reliable();
    w.filter = OMX_VALUE(build_filter(false, w.uses_stops));
    OMX_TRY(drop_privileges());
    OMX_TRY(choose_next_id(w.ns_last_pid.get(), 300));          // proves that we may, before anybody relies on it
    std::vector<int> keep{w.ns_last_pid.get(), report, w.clocks.offsets(), w.clocks.pages()};
    std::ranges::copy(setup.descriptors(), std::back_inserter(keep));
    OMX_TRY(keep_descriptors_only(keep));
    OMX_TRY(die_with_parent(0));
    return w;
}

Result<Readiness> get_ready(const SessionSetup& setup, const NodeOptions& options, int report) {
    auto worker = OMX_VALUE(lock_in(setup, options, report));
    auto loop = OMX_VALUE(Loop::make(loop_kind(options.link)));
    auto pid_max = OMX_VALUE(pid_max_at_least(0));
    (void)node_vdso();                         // looked up at its first use
    Readiness ready{std::move(worker), std::move(loop), our_hello(options)};
    ready.ours.pid_max = pid_max;
    return ready;
}

[[noreturn]] void be_worker(SessionSetup setup, const NodeOptions& options, UniqueFd report) {
    prctl(PR_SET_NAME, "omxsup-spare");
    for (int s = 1; s < NSIG; s++) std::signal(s, SIG_DFL);     // nobody's nohup is a guest's
    std::signal(SIGPIPE, SIG_IGN);
    std::signal(SIGXFSZ, SIG_IGN);
    sigset_t none;
    sigemptyset(&none);
    sigprocmask(SIG_SETMASK, &none, nullptr);
    if (foregoes(options, "cache")) setup.cache.reset();
    auto ready = get_ready(setup, options, report.get());
    if (!ready) {
        auto& why = ready.error().what;
        if (write(report.get(), why.data(), why.size()) < 0) complain(why);
        _exit(1);
    }
    report.reset();
    if (!setup.socket) take_link(setup);
    if (!setup.socket) _exit(0);               // the node has ended
    setup.door.reset();
    prctl(PR_SET_NAME, "omxsup-worker");
    _exit(serve(std::move(setup), options, std::move(*ready)));
}

sigset_t signals_of_session() {
    auto set = stop_signals();
    sigaddset(&set, kEndSession);
    sigaddset(&set, SIGCHLD);
    return set;
}

// Until the worker ends. Killing it, as pid 1, ends its whole namespace.
int wait_for(pid_t worker, const FlightLog* log = nullptr) {
    auto set = signals_of_session();
    bool asked = false;
    for (;;) {
        int status;
        if (waitpid(worker, &status, WNOHANG) == worker) {
            if (WIFSIGNALED(status) && !asked)
                complain(fmt::format("a worker was killed by signal {}", WTERMSIG(status)));
            bool has_crashed = WIFSIGNALED(status) && WTERMSIG(status) != SIGKILL;
            if (log && (has_crashed || log->is_requested())) log->save(has_crashed ? STDERR_FILENO : -1);
            return WIFEXITED(status) ? WEXITSTATUS(status) : 1;
        }
        int signal = sigwaitinfo(&set, nullptr);
        if (is_stop_signal(signal)) kill(worker, signal);
        if (signal != kEndSession) continue;
        asked = true;
        kill(worker, SIGKILL);
    }
}

// Makes the namespaces and the worker in them, and waits until it has locked itself in.
Result<pid_t> start_worker(SessionSetup& setup, NodeOptions options) {
    allow_own_priority();
    // The worker's network namespace hides the user's tickets, so this process holds one for it until it exits.
    if (loop_kind(options.link) == LoopKind::automatic) {
        if (auto ticket = Allowance::of_rings().take()) ticket->release();
        else options.link = "epoll";
    }
    raise_own_limits();
    OMX_TRY(unshare_namespaces());
    if (options.test_skew[1]) OMX_TRY(shift_time(options.test_skew[1]));
    int report[2];
    if (pipe2(report, O_CLOEXEC) < 0) return fail_errno("pipe");
    UniqueFd reader(report[0]), writer(report[1]);
    pid_t worker = fork();
    if (worker < 0) return fail_errno("can't make a worker");
    if (worker == 0) {
        reader.reset();
        be_worker(std::move(setup), options, std::move(writer));
    }
    writer.reset();
    std::string why;
    char piece[512];
    for (ssize_t n; (n = read(reader.get(), piece, sizeof piece)) > 0;) why.append(piece, static_cast<size_t>(n));
    if (why.empty()) return worker;
    waitpid(worker, nullptr, 0);
    return fail(why);
}

// Returns the status to exit with.
int refuse_peer(SessionSetup& setup, const std::string& reason) {
    auto loop = Loop::make(LoopKind::epoll);
    auto channel = loop ? channel_of(setup, kPatienceSeconds) : nullptr;
    if (!channel) return 1;
    Link link(std::move(channel), **loop);
    refuse(link, reason);
    return 1;
}

}  // namespace

Status check_peer(int socket) {
    auto uid = peer_uid(socket);
    if (!uid)
        return fail(fmt::format(
            "can't tell whose process connects ({}); a node serves its own user only, unless started with --insecure",
            uid.error().what));
    if (*uid != geteuid())
        return fail(fmt::format("this node runs as user {} and serves no other; you are user {}", geteuid(), *uid));
    return {};
}

std::string node_name(const NodeOptions& options) {
    if (!options.name.empty()) return options.name;
    char host[256] = "";
    gethostname(host, sizeof host - 1);
    return is_reserved_place(host) ? fmt::format("{}-node", host) : host;
}

Status try_sandbox(const NodeOptions& options) {
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) < 0) return fail_errno("pipe");
    UniqueFd reader(ends[0]), writer(ends[1]);
    pid_t trial = fork();
    if (trial < 0) return fail_errno("can't make another process");
    if (trial == 0) {
        prctl(PR_SET_NAME, "omxsup-session");
        SessionSetup nobody;                     // without a door its worker ends as soon as it is ready
        auto closed = keep_descriptors_only(std::array{writer.get()});
        auto worker = closed ? start_worker(nobody, options) : std::unexpected(closed.error());
        if (worker) _exit(waitpid(*worker, nullptr, 0) < 0);
        _exit(write(writer.get(), worker.error().what.data(), worker.error().what.size()) < 0);
    }
    writer.reset();
    std::array<char, 1024> why{};
    auto got = read(reader.get(), why.data(), why.size());
    waitpid(trial, nullptr, 0);
    return got > 0 ? fail(std::string(why.data(), static_cast<size_t>(got))) : Status();
}

int run_session(SessionSetup setup, const NodeOptions& options) {
    prctl(PR_SET_NAME, "omxsup-session");
    // Our parent's descriptors must not live on in us: its io_uring would, with all that is being polled in it, our
    // peer's end of the link among it, and nobody would ever see that the link has ended.
    auto closed = keep_descriptors_only(setup.descriptors());
    // Any other directory would be one of our copy of this machine's mounts, and none of them could be unmounted for good as long
    // as we live.
    if (chdir("/") < 0 && closed) closed = fail_errno("chdir");
    auto set = signals_of_session();
    sigprocmask(SIG_SETMASK, &set, nullptr);
    // The worker can reach no file, and neither can this process once the worker has changed their root.
    FlightLog log("worker");
    log.open_directory();
    share_flight_recorder();
    auto worker = closed ? start_worker(setup, options) : std::unexpected(closed.error());
    if (!worker) {
        if (!setup.socket) take_link(setup);
        return setup.socket ? refuse_peer(setup, worker.error().what) : 0;
    }
    setup = {};                                  // the worker's end is the only one: home sees at once when it is gone
    return wait_for(*worker, &log);
}

}  // namespace omx
