#include "remote/daemon/main/node.h"
#include "protocol/cluster/system_service.h"
#include "protocol/pieces/messages.h"
#include "protocol/security/hex.h"
#include "protocol/transport/listener_owner.h"
#include "remote/daemon/admin/log_file.h"
#include "remote/daemon/admin/metrics_server.h"
#include "remote/daemon/admin/node_admin.h"
#include "remote/daemon/admin/service_notifier.h"
#include "remote/base/node_log.h"
#include "remote/files/contents/content_cache.h"
#include "protocol/transport/link.h"
#include "protocol/event/load.h"
#include "protocol/event/loop.h"
#include "protocol/base/stderr.h"
#include "protocol/base/text.h"
#include "remote/daemon/cluster/cluster_service.h"
#include "remote/daemon/helpers/export_process.h"
#include "remote/daemon/gate/gate_process.h"
#include "remote/daemon/gate/listening.h"
#include "remote/daemon/helpers/piece_process.h"
#include "remote/daemon/limits/guest_accounts.h"
#include "remote/links/peers/dialer.h"
#include "remote/daemon/gate/newcomers.h"
#include "protocol/transport/pass_socket.h"
#include "remote/daemon/gate/refusals.h"
#include "remote/daemon/main/session.h"
#include "remote/daemon/main/start_conditions.h"
#include "remote/process/records/stop_signals.h"
#include "protocol/base/pidfd.h"
#include "protocol/base/descriptor_io.h"
#include <algorithm>
#include <csignal>
#include <cstdio>
#include <fcntl.h>
#include <map>
#include <sched.h>
#include <sys/random.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>

namespace omx {
namespace {

constexpr int kOurFailure = 125;
constexpr int kPatienceMs = 3000;              // for sessions to end when the node does
constexpr int64_t kSpareDelayUs = 200'000;      // a new spare is made when the job that took the last one has begun,
constexpr int64_t kNextLookUs = 1'000'000;      // and not on a CPU that computes for somebody: the next look for a free one

// A session as the daemon knows it.
struct Session {
    UniqueFd pidfd;            // signals by it can't hit a stranger who got the number
    UniqueFd cache;            // the daemon's end
    UniqueFd side_door;        // further connections that home makes are passed over it
    SessionToken token{};      // and known by this
    UniqueFd news;             // home's boot id comes here
    std::string owner;         // for the file cache: user and home
    std::optional<JobOwner> member;       // as the gate has verified it; none: its link is plain
    std::optional<HostedJob> job;
};

class Node {
public:
    Node(NodeConfig& config, Loop& loop)
        : options_(config.options()), loop_(loop), cache_(options_.cache_bytes),
          newcomers_(loop, std::bind_front(&Node::on_first_frame, this)), refusals_(loop),
          accounts_(loop, std::bind_front(&Node::tell_verdict, this)),
          cluster_(options_, loop, [this] { return session_pids(); }, [this] { return accounts_.memory_for_guests(); },
                   std::bind_front(&NodeAdmin::on_command, &admin_),
                   [this](auto& load) { accounts_.yield_to_owner(load.cpus, asked_to_end_ ? 0 : load.outside); }),
          admin_(loop, config, admin_hooks()), notifier_(loop) {}
    Status start();
    Status serve();            // until it is asked to end and its jobs have gone home, or it is asked again
    void end_sessions();

private:
    NodeAdmin::Hooks admin_hooks();
    Status serve_metrics();
    void on_signal();
    void begin_to_end();
    void send_jobs_home();
    size_t jobs() const;
    bool awaits_jobs() const { return !asked_to_end_ && options_.starter < 0; }
    std::vector<HomePid> session_pids() const;
    void on_connection();
    void on_first_frame(UniqueFd, FirstFrame);
    Status open_gate();
    void end_jobs_of(const PublicKey& member);
    bool refuses_plain(UniqueFd&);
    void begin_job(UniqueFd);
    void begin_members_job(MemberConnection);
    void begin_mount(const Visitor&, UniqueFd socket, int key_pipe = -1);
    Status prepare_session(Visitor);
    void join_session(UniqueFd, FirstFrame);
    void make_spare();
    void drop_spare() { spare_ = 0, spare_door_.reset(); }      // It ends with its door.
    bool has_free_cpu() const;
    void refuse(UniqueFd socket, const std::string& why) { refusals_.refuse(std::move(socket), why); }
    void on_news(pid_t);
    bool tell_verdict(pid_t session, MemoryVerdict verdict) {
        return pass_socket(sessions_.at(session).side_door.get(), -1, verdict.packed(), Joins::memory_verdict).has_value();
    }
    void on_cache_request(pid_t);
    void on_wish(int side_door);
    const Session* session_with(const SessionToken&) const;
    void drop_cache(Session&);
    void reap();

    const NodeOptions& options_;
    Loop& loop_;
    ContentCache cache_;
    Newcomers newcomers_;
    Refusals refusals_;
    GuestAccounts accounts_;
    ClusterService cluster_;
    NodeAdmin admin_;
    ServiceNotifier notifier_;
    ExportProcess exports_;
    PieceProcess pieces_{loop_, options_, std::bind_front(&Node::on_wish, this)};
    std::optional<MetricsServer> metrics_;
    std::optional<GateProcess> gate_;          // of a member of a cluster with keys
    UniqueFd listener_, signals_, latency_;
    std::map<pid_t, Session> sessions_;
    // Making namespaces takes milliseconds: one session, its worker locked in already, waits for the next connection.
    pid_t spare_ = 0;
    UniqueFd spare_door_;
    Load load_;
    bool asked_to_end_ = false;
    bool is_abandoned_ = false;                // by its starter
    unsigned interrupts_ = 0;                  // SIGINT and SIGTERM; the second one ends the guests
};

GuestAccounts::Settings limits_of(const NodeOptions& o) {
    return {{o.max_memory, o.job_memory}, o.max_processes, o.job_processes, o.guest_nice != 0,
            o.starter < 0 && !std::ranges::count(o.without, "cgroups")};
}

NodeAdmin::Hooks Node::admin_hooks() {
    auto jobs = [this] {
        std::vector<HostedJob> all;
        for (auto& [pid, s] : sessions_)
            if (s.job) all.push_back(*s.job);
        return all;
    };
    auto expel = [this](HomePid session) { (void)pass_socket(sessions_.at(session.value).side_door.get(), -1, kNodeExpels, Joins::no_more); };
    auto publish = [this](NodeModes modes, Closure closure) {
        accounts_.set_closed(closure != Closure::open);
        cluster_.set_modes(modes, closure);
    };
    auto reconfigure = [this] {
        accounts_.reconfigure(limits_of(options_));
        cluster_.reconfigure();
        pieces_.reconfigure();
        if (std::ranges::any_of(exports_.served(), [this](auto& each) { return !admin_.allows(each.second); })) exports_.stop();
        if (auto done = exports_.configure(options_.exports, options_.patience_s); !done)
            print_to_stderr("omxsup node: nothing is exported: {}\n", done.error().what);
        drop_spare();                          // it was made with the former options
    };
    return {jobs, expel, publish, reconfigure, [this] { return try_sandbox(options_); }};
}

Status Node::serve_metrics() {
    auto address = Address::parse(options_.metrics);
    auto listener = address ? listen_on(*address) : std::unexpected(address.error());
    if (!listener) return fail("--metrics: " + listener.error().what);
    print_to_stderr("omxsup node: metrics are at http://{}/metrics\n", bound_address(listener->get(), *address).text());
    metrics_.emplace(loop_, std::move(*listener), [this] { return cluster_.metrics(); });
    return {};
}

Status Node::start() {
    bool has_key = !options_.insecure && KeyStore::of_user().is_member();
    auto address = OMX_VALUE(permitted_address(options_, has_key));
    if (options_.low_latency) {
        latency_ = OMX_VALUE(hold_latency());
    }
    auto set = stop_signals();
    sigaddset(&set, SIGCHLD);
    sigprocmask(SIG_BLOCK, &set, nullptr);
    std::signal(SIGPIPE, SIG_IGN);
    std::signal(SIGXFSZ, SIG_IGN);                 // a content beyond the limit of file sizes is an error like others
    signals_.reset(signalfd(-1, &set, SFD_NONBLOCK | SFD_CLOEXEC));
    if (!signals_) return fail_errno("signalfd");
    OMX_TRY(accounts_.start(limits_of(options_)));
    OMX_TRY(exports_.configure(options_.exports, options_.patience_s));
    pieces_.start();
    if (has_key && !address.is_unix) OMX_TRY(open_gate());
    make_spare();                              // before anybody can see that we listen
    listener_ = OMX_VALUE(has_key && options_.listen.empty() ? listen_on_free_port(address, KeyStore::of_user()) : listen_when_free(address));
    if (options_.starter < 0) admin_.check_sandbox();
    admin_.follow_rules();
    OMX_TRY(cluster_.start(listener_.get()));
    if (!options_.metrics.empty()) OMX_TRY(serve_metrics());
    loop_.watch_readable(signals_.get(), [this] { on_signal(); });
    loop_.watch_readable(listener_.get(), [this] { on_connection(); });
    if (options_.starter >= 0)
        loop_.watch_readable(options_.starter, [this] { is_abandoned_ = true, loop_.unwatch_readable(options_.starter); });
    auto bound = bound_address(listener_.get(), address);
    if (bound.loopback() && !address.loopback())
        print_to_stderr("omxsup node: warning: here {} means the loopback address {} (see /etc/hosts), which no other "
                        "machine can reach: listen on an address from `ip address`, or leave out --listen\n",
                        address.host, bound.host);
    if (options_.insecure)
        print_to_stderr("omxsup node: --insecure: whoever reaches {} can run any program here as user {}. "
                        "Anyone on the network can join this node's cluster and act as its users\n",
                        bound.text(), geteuid());
    if (options_.writes_log) node_log(fmt::format("{} has started on {}", node_name(options_), bound.text()));
    notifier_.ready();
    fmt::print("omxsup node {} listening on {}\n", printable(node_name(options_)), bound.text());
    std::fflush(stdout);
    return {};
}

Status Node::open_gate() {
    auto key = OMX_VALUE(SigningKey::generate());
    bool are_served = has_served_keys(KeyStore::of_user());
    auto greeting = OMX_VALUE(gate_.emplace(loop_, key.public_key(), are_served, std::bind_front(&Node::begin_members_job, this)).start());
    ServedKeys::OnChange tell_gate;
    if (are_served) tell_gate = std::bind_front(&GateProcess::go_by, &*gate_);
    return cluster_.use_keys({key, greeting.credential, greeting.cluster}, std::bind_front(&Node::end_jobs_of, this), tell_gate);
}

void Node::end_jobs_of(const PublicKey& member) {
    exports_.stop();
    pieces_.void_tickets();
    for (auto& [pid, s] : sessions_)
        if (s.member && s.member->member == member) send_signal(s.pidfd.get(), kEndSession);
}

Status Node::serve() {
    auto look_again_us = kSpareDelayUs;
    while (!(asked_to_end_ || is_abandoned_) || (interrupts_ < 2 && jobs() > 0)) {
        auto turn = OMX_VALUE(loop_.run_once(spare_ ? -1 : look_again_us));
        look_again_us = turn ? kSpareDelayUs : kNextLookUs;
        if (!turn && !spare_ && awaits_jobs() && has_free_cpu()) make_spare();
    }
    return {};
}

// We are one of those that run.
bool Node::has_free_cpu() const {
    cpu_set_t ours;
    return sched_getaffinity(0, sizeof ours, &ours) < 0 || load_.runnable() <= static_cast<unsigned>(CPU_COUNT(&ours));
}

void Node::on_signal() {
    signalfd_siginfo info;
    while (read(signals_.get(), &info, sizeof info) == sizeof info) {
        if (info.ssi_signo == SIGCHLD) continue;
        // A node with nothing to reload ends with its terminal.
        if (info.ssi_signo == SIGHUP) {
            admin_.on_hang_up(notifier_.is_service() ? std::function<void()>() : [this] { begin_to_end(); });
            continue;
        }
        // SIGHUP does not count: a terminal that closes sends it twice, and systemd may send it right after SIGTERM.
        ++interrupts_;
        begin_to_end();
    }
    reap();
}

void Node::begin_to_end() {
    if (!std::exchange(asked_to_end_, true)) send_jobs_home();
}

// Nothing may be lost by a ^C. Until they have left they are served as ever: a link that is broken may be joined anew.
void Node::send_jobs_home() {
    notifier_.stopping();
    cluster_.leave();
    for (auto& [pid, s] : sessions_) (void)pass_socket(s.side_door.get(), -1, 0, Joins::no_more);
    if (auto count = jobs())
        print_to_stderr("omxsup node: asked to end: waits for {} to go home; asked again before that, it ends what is here\n",
                        count == 1 ? "1 job" : fmt::format("{} jobs", count));
}

// A session has told whose it is, or is about to.
size_t Node::jobs() const {
    auto has_job = [this](auto& s) { return s.first != spare_ && (s.second.news || !s.second.owner.empty()); };
    return static_cast<size_t>(std::ranges::count_if(sessions_, has_job));
}

std::vector<HomePid> Node::session_pids() const {
    std::vector<HomePid> pids;
    for (auto& [pid, s] : sessions_) pids.emplace_back(pid);
    return pids;
}

void Node::reap() {
    int status;
    for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;) {
        auto it = sessions_.find(pid);
        if (it == sessions_.end()) continue;
        if (it->second.news) loop_.unwatch_readable(it->second.news.get());
        loop_.unwatch_readable(it->second.side_door.get());
        drop_cache(it->second);
        sessions_.erase(it);
        accounts_.remove_session(pid);
        if (pid == spare_) spare_ = 0;
        // Who runs one short job after the other is about to come with the next.
        if (!spare_ && awaits_jobs() && sessions_.empty()) make_spare();
    }
}

void Node::on_connection() {
    UniqueFd socket(accept4(listener_.get(), nullptr, nullptr, SOCK_CLOEXEC | SOCK_NONBLOCK));
    if (!socket) return;
    // With a gate, the first bytes tell whether the peer is going to prove who it is.
    if (gate_ || !refuses_plain(socket)) newcomers_.add(std::move(socket));
}

// True: the connection has been dealt with.
bool Node::refuses_plain(UniqueFd& socket) {
    if (options_.insecure) return false;
    // The owner of a closed connection cannot be found.
    if (has_hung_up(socket.get())) return true;
    auto fine = gate_ && !is_local_connection(socket.get())
                    ? fail("it serves only the members of its cluster; run `omxsup cluster add` for this machine")
                    : check_peer(socket.get());
    if (!fine && !has_hung_up(socket.get())) refuse(std::move(socket), fine.error().what);
    return !fine;
}

void Node::on_first_frame(UniqueFd socket, FirstFrame first) {
    if (first == FirstFrame::files) return take_files_preface(socket.get()) ? newcomers_.add(std::move(socket)) : void();
    if (first == FirstFrame::tls) return gate_ ? gate_->hand_over(std::move(socket)) : void();
    if (first != FirstFrame::hello && first != FirstFrame::long_hello) return join_session(std::move(socket), first);
    if (gate_ && refuses_plain(socket)) return;
    if (first == FirstFrame::hello) return begin_job(std::move(socket));
    refuse(std::move(socket), fmt::format("home's hello is longer than {} bytes", kMaxHelloBytes));
}

Status Node::prepare_session(Visitor visitor) {
    if (asked_to_end_) return fail("the node is ending");
    OMX_TRY(admin_.admit(visitor));
    if (std::ranges::count_if(sessions_, [](auto& s) { return s.second.job.has_value(); }) >= options_.max_jobs)
        return fail(fmt::format("the node is full (--max-jobs {}): try again later, or start it with a higher limit",
                                options_.max_jobs));
    OMX_TRY(accounts_.has_room());
    // A uid has one share, from however many homes its jobs come.
    accounts_.expect_user(visitor.uid.empty() ? "@" + visitor.host : visitor.uid);
    if (spare_ && !accounts_.suits_expected_user(spare_)) drop_spare();
    if (!spare_) make_spare();
    if (!spare_) return fail("the node can't make another process or descriptor");
    accounts_.give_to_expected_user(spare_, options_.guest_nice);
    sessions_.at(spare_).job = {HomePid(spare_), std::move(visitor)};
    return {};
}

// A node that is closed to guests still serves its files.
void Node::begin_mount(const Visitor& visitor, UniqueFd socket, int key_pipe) {
    auto taken = admin_.allows(visitor);
    if (taken) taken = exports_.hand_over(visitor, socket.get(), key_pipe);
    if (!taken) refuse(std::move(socket), taken.error().what);
}

void Node::begin_job(UniqueFd socket) {
    auto claimed = peek_hello(socket.get());
    if (is_for_files(socket.get())) return begin_mount(visitor_of(claimed.host, claimed.uid), std::move(socket));
    if (auto ready = prepare_session(visitor_of(claimed.host, claimed.uid)); !ready) return refuse(std::move(socket), ready.error().what);
    auto passed = pass_socket(spare_door_.get(), socket.get());
    spare_ = 0;
    spare_door_.reset();
    if (!passed) refuse(std::move(socket), passed.error().what);
}

// The daemon does not know the job's secret, so its refusal is a plain frame, which home only shows.
void Node::begin_members_job(MemberConnection connection) {
    auto vouched = connection.owner.uid == JobOwner::kMemberItself ? std::nullopt : std::optional(connection.owner.uid);
    if (is_for_files(connection.socket.get()))
        return begin_mount(visitor_of(connection.owner.name, vouched), std::move(connection.socket), connection.key_pipe.get());
    auto most = options_.max_jobs_per_user.value_or(is_system_service() ? (options_.max_jobs + 1) / 2 : options_.max_jobs);
    auto jobs = std::ranges::count_if(sessions_, [&](auto& s) { return s.second.member == connection.owner; });
    if (most < options_.max_jobs && jobs >= most)
        return refuse(std::move(connection.socket), fmt::format("you have as many jobs here as one user may (--max-jobs-per-user {})", most));
    if (auto ready = prepare_session(visitor_of(connection.owner.name, vouched)); !ready) return refuse(std::move(connection.socket), ready.error().what);
    sessions_.at(spare_).member = connection.owner;
    if (pass_socket(spare_door_.get(), connection.key_pipe.get(), kKeyComesFirst))
        (void)pass_socket(spare_door_.get(), connection.socket.get());
    spare_ = 0;
    spare_door_.reset();
}

// In a time that tells nothing of where they differ.
bool same_token(const SessionToken& a, const SessionToken& b) {
    unsigned difference = 0;
    for (size_t i = 0; i < a.size(); ++i) difference |= static_cast<unsigned>(a[i] ^ b[i]);
    return difference == 0;
}

const Session* Node::session_with(const SessionToken& token) const {
    auto its = std::ranges::find_if(sessions_, [&](auto& s) { return s.second.side_door && same_token(s.second.token, token); });
    return its == sessions_.end() ? nullptr : &its->second;
}

// Whatever is wrong with it: the connection is closed, and home does without it, or tries once more to go on with
// its link. Only when there is nothing to go on with it must know that.
void Node::join_session(UniqueFd socket, FirstFrame first) {
    auto hello = read_join_hello(socket.get());
    if (!hello || !agreed_version(hello->version)) return;
    bool is_link = first == FirstFrame::rejoin;
    if (!is_link && hello->token == pieces::kPieceCacheSession) return pieces_.add_peer(std::move(socket), hello->number);
    auto as = is_link ? Joins::link : Joins::peer_in;
    auto s = session_with(hello->token);
    // An encrypted link's token is no secret. Its worker checks a rejoin itself, as any worker does a peer link.
    if (s && is_link && !s->member && gate_ && refuses_plain(socket)) return;
    if (s) (void)pass_socket(s->side_door.get(), socket.get(), hello->number, as);
    else if (is_link) refuse(std::move(socket), job_has_ended_on(node_name(options_)));
}

void Node::make_spare() {
    auto cache = make_socket_pair();
    auto news = make_pipe(O_NONBLOCK);
    auto doors = make_socket_pair(), side_doors = make_socket_pair();
    if (!cache || !news || !doors || !side_doors) {
        print_to_stderr("omxsup node: no descriptors left\n");
        return;
    }
    SessionToken token;
    if (getrandom(token.data(), token.size(), 0) != static_cast<ssize_t>(token.size())) return;
    auto slot = accounts_.prepare_session();
    pid_t daemon = getpid(), pid = fork();
    if (pid != 0) accounts_.add_session(pid, slot);
    if (pid < 0) {
        print_to_stderr("omxsup node: can't make a session: {}\n", strerror(errno));
        return;
    }
    if (pid == 0) {
        setsid();      // ^C at the node's terminal is for the daemon, which then ends us
        if (!die_with_parent(daemon)) _exit(1);
        _exit(run_session({.socket = {}, .door = std::move(doors->second), .cache = std::move(cache->second),
                           .side_door = std::move(side_doors->second), .token = token, .news = std::move(news->writer),
                           .tasks = accounts_.enter_session(slot), .exports = exports_.door_for_worker()},
                          options_));
    }
    auto& s = sessions_[pid];
    s.pidfd = open_pidfd(pid);
    s.cache = std::move(cache->first);
    s.side_door = std::move(side_doors->first);
    s.token = token;
    s.news = std::move(news->reader);
    loop_.watch_readable(s.news.get(), [this, pid] { on_news(pid); });
    loop_.watch_readable(s.side_door.get(), [this, door = s.side_door.get()] { on_wish(door); });
    spare_ = pid;
    spare_door_ = std::move(doors->first);
}

// Which home it is says the worker, after the hello: only then its requests to the cache are served.
void Node::on_news(pid_t pid) {
    auto& s = sessions_.at(pid);
    char text[1024];
    auto n = read(s.news.get(), text, sizeof text);
    loop_.unwatch_readable(s.news.get());
    s.news.reset();
    if (n <= 0) return drop_cache(s);
    std::string_view news(text, static_cast<size_t>(n));
    accounts_.begin_job(pid, std::string(news.substr(0, news.find('\n'))));
    news.remove_prefix(news.find('\n') + 1);
    if (s.job) s.job->command = news.substr(0, news.find('\n'));
    // Home merely claims its boot id, so only the identity in front of it keeps one member out of another's files.
    s.owner = fmt::format("{}@{}", s.member ? to_hex(*s.member) : std::to_string(geteuid()), news.substr(news.find('\n') + 1));
    loop_.watch_readable(s.cache.get(), [this, pid] { on_cache_request(pid); });
}

void Node::on_cache_request(pid_t pid) {
    auto& s = sessions_.at(pid);
    auto to_pieces = [&](UniqueFd socket) { pieces_.add_worker({s.owner, s.member.has_value()}, std::move(socket)); };
    if (!cache_.serve(s.cache.get(), s.owner, to_pieces)) drop_cache(s);
}

// A worker or the piece server wants a link to another node, which may take its time to answer.
void Node::on_wish(int side_door) {
    auto wish = take_dial_request(side_door);
    if (!wish) return loop_.unwatch_readable(side_door);
    pid_t daemon = getpid(), child = fork();
    if (child == 0)
        _exit(die_with_parent(daemon) && keep_descriptors_only({&side_door, 1}) && dial(*wish, side_door) ? 0 : 1);
    if (child < 0) (void)pass_socket(side_door, -1, wish->ticket, Joins::peer_out);
}

void Node::drop_cache(Session& s) {
    if (!s.cache) return;
    loop_.unwatch_readable(s.cache.get());
    s.cache.reset();
}

void Node::end_sessions() {
    loop_.unwatch_readable(listener_.get());
    spare_door_.reset();                       // it sees its end
    for (int signal : {kEndSession, SIGKILL}) {
        for (auto& [pid, s] : sessions_) send_signal(s.pidfd.get(), signal);
        for (auto until = deadline_in(std::chrono::milliseconds(kPatienceMs)); !sessions_.empty() && !has_passed(until);)
            if (!loop_.run_once(100'000)) break;
    }
}

}  // namespace

int node_main(const NodeOptions& given) {
    // A log writer without a log of its own does the waiting for a served stderr.
    LogWriter relay;
    if (struct stat about{}; fstat(STDERR_FILENO, &about) == 0 && S_ISREG(about.st_mode) && any_is_served({"/proc/self/fd/2"}))
        (void)relay.start("/dev/null");
    NodeConfig config(given);
    Status done = config.load(load_policy());
    const auto& options = config.options();
    auto loop = Loop::make(loop_kind_named(options.link));
    if (done) done = loop ? lend_only(options.cpus) : Status(std::unexpected(loop.error()));
    if (done) {
        Node node(config, **loop);
        done = node.start();
        if (done) done = node.serve();
        if (done) node.end_sessions();
    }
    if (done) return 0;
    print_to_stderr("omxsup: {}\n", done.error().what);
    return kOurFailure;
}

int embedded_node(int socket, const NodeOptions& options) {
    if (!die_with_parent(getppid())) return 1;
    // The peer is our parent: no need to ask who it is.
    return run_session({.socket = UniqueFd(socket), .door = {}, .cache = {}, .side_door = {}, .token = {}, .news = {}}, options);
}

}  // namespace omx
