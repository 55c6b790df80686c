#include "supervisor/job/loop/supervise.h"

#include <csignal>
#include <fcntl.h>
#include <fmt/ranges.h>
#include <sched.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#include "loader/image/hard_limits.h"
#include "loader/tracing/bare_call.h"
#include "protocol/base/descriptor_io.h"
#include "protocol/base/descriptor_limit.h"
#include "protocol/base/unique_mapping.h"
#include "protocol/transport/tunnel_address.h"
#include "remote/base/debug.h"
#include "remote/daemon/main/node.h"
#include "supervisor/links/node/node_trust.h"
#include "supervisor/base/slow_io/packed_output.h"
#include "supervisor/base/options/reasons.h"
#include "supervisor/base/slow_io/job_outputs.h"
#include "supervisor/base/slow_io/report_file.h"
#include "supervisor/base/os/self_spawn.h"
#include "supervisor/links/control/asking.h"
#include "supervisor/base/slow_io/served_settings.h"
#include "supervisor/links/node/greeting.h"
#include "supervisor/links/node/node_channel.h"
#include "supervisor/process/open_files/inherited_files.h"

namespace omx {

namespace {

// In front of a supervisor's sentence, when its node is at fault.
constexpr char kBlamesNode = '!';

// The pipes between a supervisor and who starts it, and the files that it writes.
struct Descriptors {
    UniqueFd go_read, go_write;      // to the supervisor: you may seize me
    UniqueFd word_read, word_write;  // from it: its pid, then "+" (go on) or a sentence
    UniqueFd stats, trace, messages, tie, timeline, save_claim;

    std::array<int, 10> numbers() const {
        return {go_read.get(), go_write.get(), word_read.get(), word_write.get(), stats.get(), trace.get(), messages.get(),
                tie.get(), timeline.get(), save_claim.get()};
    }
};

// ---- the supervisor's side ----

// The embedded node is a child of the supervisor, not of the command.
Result<std::unique_ptr<Channel>> start_local_node(const RunOptions& o, int messages) {
    auto [ours, theirs] = OMX_VALUE(make_socket_pair(SOCK_STREAM));
    pid_t pid = fork();
    if (pid < 0) return fail_errno("fork");
    if (pid == 0) {
        // Nothing else may live on in the node: a copy of the supervisor's ring, say, would keep its link open after
        // its end.
        constexpr int socket = 3;
        if (debugging()) dup2(unpack_output(messages), STDERR_FILENO);
        if (theirs.get() != socket && dup3(theirs.get(), socket, O_CLOEXEC) < 0) _exit(1);
        close_range(socket + 1, ~0u, 0);
        NodeOptions node;
        node.name = "local";
        node.link = o.link;
        node.lanes = o.lanes;
        _exit(embedded_node(socket, node));
    }
    return plain_channel(std::move(ours), o.patience_s);
}

// Somebody who types a bare host name may mean ssh's.
void suggest_ssh(const std::string& node, Error& error) {
    auto address = Address::parse(node);
    bool is_unreachable = error.code == ECONNREFUSED || error.code == EHOSTUNREACH || error.code == ETIMEDOUT;
    if (is_unreachable && address && !address->is_unix && address->port == kDefaultPort && !address->host.contains(':'))
        error.what += fmt::format("; to use it by ssh, write ssh://{}", printable(address->host));
}

Result<std::unique_ptr<Channel>> connect_node(const RunOptions& o, const NodeSpec& node, int messages) {
    if (o.where == RunOptions::Where::home) return plain_channel(UniqueFd());
    if (o.where == RunOptions::Where::local_node) return start_local_node(o, messages);
    if (node.own_user_only) OMX_TRY(check_node_is_ours(o.node));
    auto plain = node.is_named_by_user ? PlainLinks::if_unknown : PlainLinks::never;
    auto channel = open_node_channel(o.node, {plain, kConnectMs, o.patience_s});
    if (!channel && node.is_named_by_user) suggest_ssh(o.node, channel.error());
    return channel;
}

// All that was inherited goes: a supervisor that held the command's pipes open would change when readers see their end.
void let_go_of_everything(const std::vector<UniqueFd*>& kept) {
    int next = 3, behind_all = next + static_cast<int>(kept.size());
    for (auto* fd : kept) {  // to the front, in order, then close the rest
        if (!fd->valid()) continue;
        fd->reset(fcntl(fd->get(), F_DUPFD_CLOEXEC, behind_all));
    }
    for (auto* fd : kept) {
        if (!fd->valid()) continue;
        dup3(fd->get(), next, O_CLOEXEC);
        fd->reset(next++);
    }
    int null = open("/dev/null", O_RDWR);
    for (int fd = 0; fd < 3; fd++) dup2(null, fd);
    close_range(static_cast<unsigned>(next), ~0u, 0);
    if (chdir("/") != 0) {
    }
    umask(022);
}

Status wait_for_leave(const Descriptors& d) {
    pid_t self = getpid();
    if (write(d.word_write.get(), &self, sizeof self) != sizeof self) return fail_errno("write");
    char go;
    if (read(d.go_read.get(), &go, 1) != 1) return fail("the original process is gone");
    return {};
}

class Farewell {
public:
    explicit Farewell(Link& link) : link_(link) {}
    ~Farewell() { say_job_is_over(link_, kFarewellMs); }

private:
    Link& link_;
};

void become_supervisor(const std::vector<UniqueFd*>& kept) {
    let_go_of_everything(kept);
    prctl(PR_SET_NAME, "omxsup");
    std::signal(SIGXFSZ, SIG_IGN);                // a memfd beyond the limit of file sizes is an error like others
    std::signal(SIGPIPE, SIG_IGN);                // who waits for our word may have been killed: the node must still hear ours
    raise_limit_of_files();
}

// The first supervisor of a job has a `hold`, and a command waits for its word. Any other has a leader.
// After a failure `d` must stay open until the exit: the command uses the same heap as soon as the word's pipe ends.
void supervise(const RunOptions& o, const NodeSpec& spec, const TakeHold& hold, GroupSetup group, Descriptors& d, HomePid starter,
               std::vector<FileId> inherited_files = {}) {
    bool is_waited_for = hold != nullptr;
    job_clocks() = o.clocks;
    auto tell = [&](const std::string& sentence, bool is_nodes_fault = false) {
        auto text = is_waited_for ? (is_nodes_fault ? kBlamesNode + sentence : sentence) : fmt::format("omxsup: {}{}\n", sentence, kWithoutThatNode);
        if (is_waited_for || group.is_listed) write_message((is_waited_for ? d.word_write : d.messages).get(), text);
        if (!is_waited_for) tell_leader(group, {sentence, is_nodes_fault && Reason::from_peer(sentence).cause != Cause::not_admitted});
    };

    LoopKind kind = o.link == "epoll"      ? LoopKind::epoll
                    : o.link == "io_uring" ? LoopKind::io_uring
                                           : LoopKind::automatic;
    if (is_waited_for && !wait_for_leave(d)) return;
    for (auto* output : {&d.messages, &d.stats, &d.trace, &d.timeline}) pack_if_served(*output);
    read_settings_before_tracing();
    auto loop = Loop::make(kind);
    if (!loop) return tell(loop.error().what);
    auto connection = connect_node(o, spec, d.messages.get());
    if (!connection) return tell(connection.error().what, true);
    Link link(std::move(*connection), **loop);
    auto hello = hello_of_home(fmt::format("{}", fmt::join(o.command, " ")));
    hello.allows_richer_cpu = o.allows_richer_cpus;
    bool has_node = o.where != RunOptions::Where::home;
    if (o.where != RunOptions::Where::local_node) hello.grace_s = o.grace_s;      // an embedded node has no door
    if (has_node && hello.grace_s) link.keep_unseen();
    auto node = has_node ? greet(link, o.node, hello) : Hello();
    if (!node) return tell(node.error().what, true);
    if (is_exposed(link) && spec.is_named_by_user && isatty(d.messages.get())) {
        auto line = fmt::format("omxsup: warning: the link to {} is neither encrypted nor authenticated; use USER@HOST, or "
                                "`omxsup cluster init`\n", o.node);
        write_message(d.messages.get(), line);
    }
    std::optional<Farewell> farewell;
    if (has_node && hello.grace_s) farewell.emplace(link);
    // Before the process is taken out of the job that it is in.
    if (has_node && o.subject.value && o.rules.policy.has_program_rules()) {
        auto why = why_forbidden(o.rules.policy, o.subject, steering_of(o.subject), {node->host, std::string(place_of_address(o.node))});
        if (!why.empty()) return tell(fmt::format("process {}: {}", o.subject.value, why));
    }
    // We have the limits that the command starts with.
    if (auto fits = check_limits(o.subject.value ? o.subject : HomePid(getpid()), node->hard_limits); !fits && (is_waited_for || group.is_listed)) {
        if (o.subject.value) return tell(fmt::format("process {}: {}", o.subject.value, fits.error().what));
        auto why = fmt::format("the command can't run on node {}: {}", printable(node->host), fits.error().what);
        if (group.is_listed) return tell(why);
        auto line = fmt::format("omxsup: {}; it runs at home\n", why);
        write_message(d.messages.get(), line);
    }
    // Last, because from here on our end is the original's: EXITKILL would keep it from telling why we failed.
    auto held = is_waited_for ? hold(node->features) : std::vector<HeldProcess>();
    if (!held) return tell(held.error().what);
    if (is_waited_for) inherited_files = find_inherited_files(starter, *held);
    auto command = held->empty() ? starter : held->front().pid;
    JobSetup setup{.held = std::move(*held),
                   .node_name = node->host,
                   .node_address = o.node,
                   .stats_file = std::move(d.stats),
                   .trace_file = std::move(d.trace),
                   .where_defaulted = o.where_defaulted,
                   .messages = std::move(d.messages),
                   .grace = std::chrono::seconds(hello.grace_s),
                   .hello = std::move(hello),
                   .token = node->token,
                   .more_nodes = o.more_nodes,
                   .node_cpus = node->cpus,
                   .node_cpu = node->cpu,
                   .node_features = node->features,
                   .node_limits = node->hard_limits,
                   .daemon = o.balancing.daemon,
                   .tie = std::move(d.tie),
                   .command = command,
                   .logs_stays = o.logs_stays,
                   .prints_summary = o.prints_summary,
                   .timeline_file = std::move(d.timeline),
                   .task_memory_bytes = o.task_memory_bytes,
                   .identity = o.identity ? *o.identity : JobIdentity::create(o.name, command_line_at_home(command), command),
                   .founds_job = is_waited_for,
                   .is_trial = o.is_trial,
                   .is_only_for_save = o.is_only_for_save,
                   .saves = o.saves,
                   .save_claim = std::move(d.save_claim),
                   .inherited_files = std::move(inherited_files)};
    setup.options() = o;
    Job job(std::move(setup), std::move(group), **loop, link);
    if (is_waited_for && write(d.word_write.get(), "+", 1) != 1) return;         // nobody waits for it any more
    d.go_read.reset();
    d.word_write.reset();
    bool done = job.run().has_value();
    farewell.reset();
    if (!done) _exit(1);
}

// ---- the side of who starts it ----

// What a supervisor finds in the memory in which it begins: that of who starts it, or a copy. Who starts it waits until
// all here has been used.
struct Start {
    const RunOptions& options;
    const TakeHold& hold;
    std::array<int, 10> descriptors;      // as in Descriptors; the supervisor has its own under the same numbers
    void* stack;
    sigset_t signals{};                  // that are blocked, but for the moment in which it is made
    HomePid starter{getpid()};

    static int supervisor(void* start) {
        auto& s = *static_cast<Start*>(start);
        auto own = [&](size_t i) { return UniqueFd(s.descriptors[i]); };
        Descriptors d{own(0), own(1), own(2), own(3), own(4), own(5), own(6), own(7), own(8), own(9)};
        d.go_write.reset();
        d.word_read.reset();
        become_supervisor({&d.go_read, &d.word_write, &d.stats, &d.trace, &d.messages, &d.tie, &d.timeline, &d.save_claim});
        sigprocmask(SIG_SETMASK, &s.signals, nullptr);      // all were, for who was in between: see make_supervisor
        supervise(s.options, {.is_named_by_user = true}, s.hold, {.is_listed = !s.options.more_nodes.empty()}, d, s.starter);
        await_own_outputs();
        _exit(0);
    }

    // In between: by its end the supervisor becomes a child of init, and the command finds none that it didn't make. It leaves
    // the command's job, too, before there is a supervisor: a SIGSTOP for all of the job that met one just leaving would stop
    // it, and their SIGCONT would miss it.
    static int between(void* start) {
        setsid();
        return clone(supervisor, static_cast<Start*>(start)->stack, CLONE_VM | SIGCHLD, start) < 0 ? 1 : 0;
    }
};

// Who is in between belongs to the command's job at first, and hears of no signal. Nothing keeps a SIGSTOP from it: so we don't
// wait in a vfork, where nobody can be stopped, and the shell would wait for that for ever. We let it go on when we do.
Status make_supervisor(Start& start, SupervisorMemory memory) {
    sigset_t all;
    sigfillset(&all);
    sigprocmask(SIG_SETMASK, &all, &start.signals);
    struct Unblock {
        const sigset_t& signals;
        ~Unblock() { bare_call(SYS_rt_sigprocmask, SIG_SETMASK, &signals, nullptr, sizeof(uint64_t)); }
    } unblock{start.signals};
    alignas(16) std::array<std::byte, 16384> stack;
    // We may be traced by another supervisor already, to which it is nothing.
    pid_t between = memory == SupervisorMemory::copy
                        ? static_cast<pid_t>(syscall(SYS_clone, CLONE_UNTRACED | SIGCHLD, 0, 0, 0, 0))
                        : clone(Start::between, stack.data() + stack.size(), CLONE_VM | SIGCHLD, &start);
    if (between < 0) return fail_errno("can't make another process");
    if (between == 0) _exit(Start::between(&start));
    int status = 0;
    while (bare_call(SYS_wait4, between, &status, WUNTRACED, 0) == -EINTR || WIFSTOPPED(status)) {
        if (WIFSTOPPED(status)) bare_call(SYS_kill, between, SIGCONT);
        status = 0;
    }
    if (status != 0) return fail("can't make another process");
    return {};
}

Status open_outputs(const RunOptions& o, Descriptors& d) {
    d.stats = OMX_VALUE(open_output(o.stats));
    d.trace = OMX_VALUE(open_output(o.trace));
    d.timeline = OMX_VALUE(open_output(o.timeline));
    auto& given = o.balancing;
    for (auto [fd, copy] : {std::pair(given.messages, &d.messages), {given.stats, &d.stats}, {given.trace, &d.trace}, {given.tie, &d.tie},
                            {o.save_claim, &d.save_claim}})
        if (fd >= 0) copy->reset(fcntl(fd, F_DUPFD_CLOEXEC, 3));
    return {};
}

// From here to its end the supervisor may be using our memory, libc's included.
Result<HomePid> wait_until_held(const Descriptors& d) {
    pid_t supervisor = 0;
    if (bare_call(SYS_read, d.word_read.get(), &supervisor, sizeof supervisor) != sizeof supervisor)
        return fail("the supervisor did not start");
    bare_call(SYS_prctl, PR_SET_PTRACER, supervisor);  // Yama: let this one trace us; elsewhere EINVAL, harmless
    bare_call(SYS_write, d.go_write.get(), "g", 1);    // if that fails, it is gone, and so is its end of the other pipe
    char buffer[4096];  // one write, one read: shorter than PIPE_BUF
    size_t length = 0;
    for (;;) {
        long n = bare_call(SYS_read, d.word_read.get(), buffer + length, sizeof buffer - length);
        if (n == -EINTR) continue;
        if (n > 0 && buffer[0] == '+') return HomePid(supervisor);
        if (n <= 0) break;  // its end
        length += static_cast<size_t>(n);
    }
    if (length && buffer[0] == kBlamesNode) return std::unexpected(Error{{buffer + 1, length - 1}, kNodeDoesNotGreet});
    return fail(length ? std::string(buffer, length) : "the supervisor died");
}

}  // namespace

int member_main() {
    auto order = from_bytes<MemberOrder>(take_spawn_order());
    if (!order) return kExitOurFailure;
    auto take = take_spawn_descriptor;
    Descriptors d{.stats = take(MemberOrder::stats), .trace = take(MemberOrder::trace), .messages = take(MemberOrder::messages),
                  .tie = take(MemberOrder::tie), .timeline = take(MemberOrder::timeline)};
    GroupSetup group{take(MemberOrder::table), take(MemberOrder::door), take(MemberOrder::channel), order->id, order->leader, order->is_listed};
    become_supervisor({&d.stats, &d.trace, &d.messages, &d.tie, &d.timeline, &group.table, &group.door, &group.channel});
    inherit_served_settings(order->settings);
    trust_other_users(order->node.trusts_other_users);
    RunOptions o{.where = RunOptions::Where::on, .node = order->node.address, .identity = order->identity, .logs_stays = order->logs_stays,
                 .command = {order->command_line}, .balancing = {.daemon = order->daemon}};
    o.options() = order->options;
    o.saves = order->saves, o.clocks = order->clocks;
    o.rules.steering.is_wide = order->is_wide;
    o.rules.steering.recover = order->recover;
    supervise(o, order->node, {}, std::move(group), d, order->command, order->inherited_files);
    await_own_outputs();
    return 0;
}

Result<HomePid> start_supervisor(const RunOptions& o, const TakeHold& hold, SupervisorMemory memory, UniqueFd messages) {
    auto go = OMX_VALUE(make_pipe());
    auto word = OMX_VALUE(make_pipe());
    Descriptors d{std::move(go.reader), std::move(go.writer), std::move(word.reader), std::move(word.writer)};
    d.messages = messages ? std::move(messages) : UniqueFd(fcntl(2, F_DUPFD_CLOEXEC, 3));
    OMX_TRY(open_outputs(o, d));
    constexpr size_t kStackBytes = 8 << 20;      // as a process has it usually
    auto stack = UniqueMapping::anonymous(kStackBytes, MAP_PRIVATE | MAP_NORESERVE | MAP_STACK);
    if (!stack) return fail_errno("no memory for a stack");
    Start start{o, hold, d.numbers(), stack.data() + kStackBytes};
    // Else our exec would clear the C library's note of our number, which is the supervisor's too (set_tid_address(2)). Its locks take
    // a 0 there for their own, and are broken for a fork of it, which has another.
    if (memory == SupervisorMemory::ours) bare_call(SYS_set_tid_address, 0);
    OMX_TRY(make_supervisor(start, memory));
    d.go_read.reset();
    d.word_write.reset();
    if (memory == SupervisorMemory::ours) stack.release();     // also one that has said why it ends is on it still
    return wait_until_held(d);
}

}  // namespace omx
