#include "remote/daemon/cluster/cluster_service.h"

#include "protocol/base/clocks.h"
#include "protocol/base/descriptor_limit.h"
#include "remote/base/node_log.h"
#include "remote/daemon/cluster/node_fit.h"

namespace omx {
namespace {

using Seconds = std::chrono::duration<double>;

NodeId new_node_id() {
    std::random_device random;
    return std::uniform_int_distribution<NodeId>(1)(random);
}

}  // namespace

ClusterService::ClusterService(const NodeOptions& options, Loop& loop, Sessions sessions, MemoryForGuests memory,
                               OnCommand on_command, OnLoad on_load)
    : options_(options),
      loop_(loop),
      sessions_(std::move(sessions)),
      memory_(std::move(memory)),
      on_command_(std::move(on_command)),
      on_load_(std::move(on_load)),
      socket_(loop, !options.insecure, std::bind_front(&ClusterService::on_datagram, this)),
      clients_(loop, std::bind_front(&ClusterService::on_message, this),
               [this](ClientId client) {
                   member_.balancer().on_disconnect(client);
                   events_.forget(client);
                   protection_.erase(client);
                   for (const auto& [pid, note] : guest_notes_.take(client))
                       note_outcome(note.as_loss(), clients_.user_of(client));
               }),
      member_({new_node_id(), describe_this_node(options), fmt::format("user {}", geteuid())},
              hooks(describe_this_node(options))) {}

ClusterMember::Hooks ClusterService::hooks(const NodeDescription& own) {
    auto propose = [this](ClientId client, Proposal proposal) {
        proposal.own_user_only = !options_.insecure && !keys_;
        clients_.send(client, {std::move(proposal)});
    };
    auto answer = [this](ClientId client, TaskVerdict verdict) {
        verdict.own_user_only = !options_.insecure && !keys_;
        clients_.send(client, {std::move(verdict)});
    };
    auto judge = [own](const NodeDescription& node) { return judge_fit(node, own); };
    return {std::bind_front(&GossipSocket::send, &socket_),
            propose,
            node_log,
            judge,
            [](int32_t pid) { return memory_status(HomePid(pid)); },
            std::bind_front(&ClusterService::note_event, this),
            answer};
}

Status ClusterService::use_keys(GossipKeys keys, std::function<void(const PublicKey&)> revoked,
                                const ServedKeys::OnChange& read) {
    auto add_seed = [this](const UdpAddress& seed) {
        member_.membership().add_seed(seed);
        member_.membership().probe(seed, monotonic_seconds());
    };
    auto& used = keys_.emplace(
        KeyStore::of_user(), std::move(keys),
        MemberKeys::Hooks{std::bind_front(&GossipSocket::send_bytes, &socket_), add_seed, std::move(revoked)});
    socket_.use_seal(used.seal());
    return read ? used.follow_served_files(loop_, read) : used.refresh();
}

Status ClusterService::start(int listener) {
    bool is_asked = options_.listen.empty() || !options_.join.empty() || options_.discover;
    // Of several lone nodes of one user, `omxsup ctl` reaches the first.
    if (!is_asked && !keys_ && options_.starter < 0) std::ignore = clients_.listen(lone_socket_name());
    if (options_.insecure && KeyStore::of_user().is_member()) {
        if (!is_asked) return {};
        return fail(
            "this machine has a cluster's key, so its jobs are balanced only among members: leave out --insecure, or "
            "run `omxsup cluster leave`");
    }
    is_asked |= keys_.has_value();
    auto opened = open_sockets(listener);
    if (!is_asked) return {};  // A lone node takes jobs even if nobody can join it.
    OMX_TRY(opened);
    activate();
    return {};
}

Status ClusterService::open_sockets(int listener) {
    const auto own = OMX_VALUE(Endpoint::of(listener, getsockname));
    if (own.family() == AF_UNIX) return fail("a node in a cluster needs a network address: --listen HOST[:PORT]");
    OMX_TRY(socket_.bind(own));
    address_ = UdpAddress::of(own);
    std::vector<Address> seeds;
    for (const auto& text : options_.join) {
        auto seed = Address::parse(text);
        if (!seed) return fail("--join: " + seed.error().what);
        if (seed->is_unix || seed->port == 0) return fail(fmt::format("--join: '{}' is not HOST[:PORT]", text));
        if (!seed->loopback() && address_.is_loopback())
            return fail(
                fmt::format("--join: {} can't be reached from loopback, where this node listens: join with --token, "
                            "or say --insecure",
                            text));
        seeds.push_back(*seed);
    }
    seeds_.emplace(loop_, std::move(seeds), [this](const UdpAddress& seed) {
        member_.membership().add_seed(seed);
        if (member_.membership().peers().empty()) member_.membership().probe(seed, monotonic_seconds());
    });
    if (!options_.discover) return {};
    return discovery_.emplace(loop_, !options_.insecure, socket_, address_, member_.membership())
        .start(keys_ ? &keys_->seal() : nullptr);
}

void ClusterService::activate() {
    raise_limit_of_files();
    meter_.emplace();
    member_.balancer().place_tasks(!std::ranges::count(options_.without, "exec-placement"));
    if (auto listens = clients_.listen(own_daemon_socket_name()); !listens)
        node_log(fmt::format("{}. This node takes guests but balances no jobs; $OMXSUP_DAEMON names another socket",
                             listens.error().what));
    tick();
}

void ClusterService::tick() {
    if (!meter_) return;
    auto load = meter_->measure(sessions_(), monotonic_seconds());
    on_load_(load);
    next_tick_.ring_in(std::chrono::duration_cast<std::chrono::nanoseconds>(
        Seconds(member_.tick(load, memory_(), monotonic_seconds()))));
    if (auto fresh = keys_ ? keys_->refresh() : Status(); !fresh) node_log(fresh.error().what);
    if (seeds_) seeds_->tick(monotonic_seconds());
    if (discovery_) discovery_->tick(monotonic_seconds());
}

void ClusterService::leave() {
    if (meter_) member_.leave(monotonic_seconds());
}

void ClusterService::set_modes(NodeModes modes, Closure closure) {
    member_.set_modes(modes, closure, monotonic_seconds());
}

void ClusterService::reconfigure() { member_.set_description(describe_this_node(options_)); }

NodeList ClusterService::nodes() const {
    auto list = member_.nodes(monotonic_seconds());
    list.nodes.front().address = address_.text();
    if (!keys_) return list;
    bool is_removed = keys_->is_removed();
    if (is_removed) list.nodes.front().unusable = kNodeIsRemoved;
    std::erase_if(list.nodes, [&](const NodeRow& node) {
        return !node.is_home && (is_removed || keys_->has_removed_member_at(node.address));
    });
    return list;
}

std::string ClusterService::metrics() {
    auto list = meter_ ? nodes() : NodeList();
    NodeFigures figures{std::move(list.nodes), memory_().available, events_.moved(),
                        events_.failed(),      events_.recovered(), events_.lost()};
    for (const auto& [client, report] : protection_) figures.protection.push_back(report);
    std::string text;
    command("status", geteuid(), [&](const NodeStatus& status) { text = metrics_text(status, figures); });
    return text;
}

void ClusterService::command(std::string_view verb, uid_t user, std::function<void(NodeStatus)> answer) {
    on_command_(verb, user, [this, answer = std::move(answer)](NodeStatus status) {
        status.moves = static_cast<uint32_t>(member_.balancer().moves_under_way());
        answer(std::move(status));
    });
}

void ClusterService::note_event(MoveEvent event) {
    event.uid = owner_of_process(event.pid).value_or(geteuid());
    events_.add(std::move(event));
}

void ClusterService::note_outcome(MoveEvent event, uid_t reporter) {
    event.uid = owner_of_process(event.pid).value_or(reporter);
    if (event.is_recovery())
        node_log(fmt::format("process {} ({}) of user {} was recovered: {}", event.pid, event.program, event.uid,
                             event.reason));
    else
        node_log(fmt::format("process {} ({}) of user {} was lost on {}, and its output files may be incomplete: {}",
                             event.pid, event.reason, event.uid, event.from, event.error));
    events_.add(std::move(event));
}

void ClusterService::on_datagram(const Datagram& datagram, const UdpAddress& from) {
    if (!meter_) activate();
    member_.membership().set_signing_time(socket_.signing_time());
    member_.receive(datagram, from, monotonic_seconds());
    versions_.receive(datagram, from, monotonic_seconds());
}

void ClusterService::on_message(ClientId client, const DaemonMessage& message) {
    auto user = clients_.user_of(client);
    bool is_owner = user == geteuid() || user == 0;
    if (const auto* order = std::get_if<NodeCommand>(&message.body)) {
        command(order->verb, user, [this, client](NodeStatus status) { clients_.send(client, {std::move(status)}); });
    } else if (const auto* event = std::get_if<MoveEvent>(&message.body)) {
        event->is_loss() || event->is_recovery() ? note_outcome(*event, user) : note_event(*event);
    } else if (const auto* protection = std::get_if<ProtectionReport>(&message.body)) {
        protection_[client] = *protection;
    } else if (const auto* note = std::get_if<GuestNote>(&message.body)) {
        guest_notes_.apply(client, *note);
    } else if (std::holds_alternative<EventsQuery>(message.body)) {
        events_.follow(client, is_owner ? std::nullopt : std::optional(user));
    } else if (std::holds_alternative<MembersQuery>(message.body)) {
        auto list = keys_ ? keys_->members() : MemberList();
        if (keys_) list.members.front().address = address_.text();
        clients_.send(client, {std::move(list)});
    } else if (std::holds_alternative<NodesQuery>(message.body)) {
        clients_.send(client, {nodes()});
    } else if (std::holds_alternative<VersionsQuery>(message.body)) {
        auto list = versions_.list();
        list.nodes.front().address = address_.text();
        clients_.send(client, {std::move(list)});
    } else {
        tell_balancer(client, message, monotonic_seconds());
    }
}

void ClusterService::tell_balancer(ClientId client, const DaemonMessage& message, double now) {
    auto& balancer = member_.balancer();
    if (const auto* report = std::get_if<Report>(&message.body))
        balancer.on_report(client, *report, now);
    else if (const auto* details = std::get_if<ReportDetails>(&message.body))
        balancer.on_details(client, *details);
    else if (const auto* news = std::get_if<TaskNews>(&message.body))
        balancer.on_tasks(client, clients_.user_of(client), *news, now);
    else if (const auto* traffic = std::get_if<DataTraffic>(&message.body))
        balancer.on_traffic(*traffic, now);
    else if (const auto* outcome = std::get_if<MoveOutcome>(&message.body))
        balancer.on_outcome(*outcome, now);
    else if (const auto* asked = std::get_if<TrafficQuery>(&message.body))
        clients_.send(client, {balancer.traffic_of(asked->pid, now)});
    else if (const auto* query = std::get_if<WhyQuery>(&message.body))
        clients_.send(client, {balancer.why(query->pid, now)});
    else if (const auto* question = std::get_if<HomeReason>(&message.body))
        clients_.send(client, {balancer.why_at_home(question->pid, now)});
    else if (std::holds_alternative<DaemonGreeting>(message.body))
        clients_.send(client, message);
}

}  // namespace omx
