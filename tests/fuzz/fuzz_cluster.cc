// Feeds broken datagrams and daemon messages to their decoders, and whatever they accept to a cluster member.
// fuzz_cluster SECONDS [SEED]
#include <cstdio>

#include "policy/cluster/member.h"
#include "tests/fuzz/mutate.h"

using namespace omx;

namespace {

using fuzz::Random;

// Few nodes and processes, so that messages refer to each other.
constexpr uint64_t kNodes = 8, kPids = 8, kClients = 2;

[[noreturn]] void broken(const char* what) {
    std::fprintf(stderr, "fuzz_cluster: %s\n", what);
    std::abort();
}

// Words at the edges of what the decoders compare with. The long ones are floats: 1e15, infinity, NaN and -1.
uint64_t nasty(Random& random) {
    const uint64_t words[] = {0,          1,          20,         64,         250,        1024,  0xffff,
                              0x58635fa9, 0x7f800000, 0x7fc00000, 0xbf800000, 0xffffffff, ~0ULL, random()};
    return words[random() % std::size(words)] + random() % 3 - 1;
}

void check_sent(const UdpAddress&, const Datagram& datagram) {
    if (!Datagram::decode(datagram.encode())) broken("a member sends a datagram that the decoder refuses");
}

void check_answer(const DaemonMessage& message) {
    if (!DaemonMessage::decode(to_bytes(message))) broken("a member gives an answer that the decoder refuses");
}

struct Totals {
    unsigned long inputs = 0, accepted = 0, proposals = 0;
};

// One member, from its start.
class Trial {
public:
    Trial(Random& random, Totals& totals)
        : random_(random),
          totals_(totals),
          member_({.id = 1, .description = {.name = "home"}, .user = "user", .max_peers = 1 + random() % (2 * kNodes)},
                  {.send = [this](const UdpAddress& to, const Datagram& datagram) { on_sent(to, datagram); },
                   .propose = [this](ClientId, const Proposal& proposal) { on_proposal(proposal); },
                   .log = [](const std::string&) {},
                   .judge = [](const NodeDescription& node) { return NodeFit{.name = node.name, .cpu = node.cpu}; },
                   .measure_memory = [this](int32_t) { return some_memory(); }}) {
        member_.membership().add_seed(address(some_node()));
    }

    void step() {
        now_ += rarely() ? std::ldexp(1, static_cast<int>(random_() % 18)) : 0.02;
        auto kind = random_() % 8;
        if (kind < 4) return feed_datagram();
        if (kind < 6) return feed_message();
        auto threads = static_cast<float>(random_() % 8);
        double wait_s = member_.tick({.load = threads, .outside = threads}, some_memory(), now_);
        if (!(wait_s > 0 && wait_s <= 1)) broken("a member asks for an odd time until its next tick");
        if (rarely()) member_.balancer().on_disconnect(some_client());
        if (rarely() && random_() % 8 == 0) member_.leave(now_);
    }

private:
    MemoryStatus some_memory() {
        return {.total = 1 << 30,
                .available = random_() % (1 << 30),
                .domain = random_() % 2,
                .stalled_us = random_() % 1000};
    }

    bool rarely() { return random_() % 100 == 0; }
    bool coin() { return random_() % 2 == 0; }
    NodeId some_node() { return 1 + random_() % kNodes; }
    ClientId some_client() { return 1 + random_() % kClients; }
    int32_t some_pid() { return static_cast<int32_t>(1 + random_() % kPids); }
    uint64_t some_move() { return last_move_ - random_() % 2; }
    float measure() {
        if (random_() % 16) return static_cast<float>(random_() % 4);
        return std::ldexp(1.0F, static_cast<int>(random_() % 200) - 149);
    }
    static UdpAddress address(NodeId node) { return {{0x20, 0x01, 0x0d, 0xb8}, static_cast<uint16_t>(node)}; }

    void on_sent(const UdpAddress& to, const Datagram& datagram) {
        check_sent(to, datagram);
        if (const auto* claim = std::get_if<Claim>(&datagram.body)) last_move_ = claim->move, last_asked_ = to.port;
    }

    void on_proposal(const Proposal& proposal) {
        check_answer({proposal});
        places_[static_cast<uint32_t>(proposal.pid) % kPids] = proposal.node;
        totals_.proposals++;
    }

    NodeState some_load() {
        return {measure(),
                coin() ? 0 : measure(),
                rarely() ? measure() : 1,
                static_cast<uint16_t>(1 + random_() % 4),
                0,
                1000,
                rarely()};
    }

    Datagram::Body some_body() {
        auto sent_us = static_cast<uint64_t>(now_ * 1e6) - random_() % 1000;
        std::vector<GossipEntry> entries(random_() % 4);
        for (auto& entry : entries) {
            auto id = some_node();
            entry = {id, address(rarely() ? some_node() : id), static_cast<uint16_t>(random_() % 100), some_load()};
        }
        Datagram::Body bodies[] = {Gossip{sent_us, entries},
                                   GossipProbe{sent_us},
                                   GossipReply{sent_us, entries},
                                   Claim{random_() % 4, coin(), measure(), measure(), measure(), measure(), coin(),
                                         measure(), measure(), "text"},
                                   ClaimVerdict{some_move(), true},
                                   ClaimVerdict{some_move(), coin()},
                                   Settlement{random_() % 4, coin()},
                                   VersionNote{"0.4.0", coin()}};
        return bodies[random_() % std::size(bodies)];
    }

    ProcessReport some_process() {
        auto pid = some_pid();
        return {.pid = pid,
                .started = rarely(),
                .group = random_() % 4 ? pid : some_pid(),
                .program = rarely() ? "" : "/bin/job",
                .node = rarely() ? address(some_node()).text() : places_[pid % kPids],
                .in_transit = rarely(),
                .measured = !rarely(),
                .usage = {measure(), measure(), measure(), measure(), measure()},
                .busy_s = 10 * measure(),
                .memory_bytes = measure(),
                .rules = {
                    .locked = rarely(), .denied = Patterns(rarely(), "*"), .budgets = {{.processes = random_() % 16}}}};
    }

    StagePipes some_pipes() { return {random_() % 4, random_() % 4}; }

    ProcessDetail some_detail() {
        return {some_pid(), some_pid(), measure(), measure(), measure(), measure(), coin(), false, some_pipes()};
    }

    TaskNews some_news() {
        TaskRequest request{.pid = some_pid(),
                            .serial = random_() % 3,
                            .parent = some_pid(),
                            .kind = random_() % 2,
                            .shape = random_() % 2,
                            .run = {measure(), measure(), measure(), 1e8F * measure()},
                            .usual_bytes = 1e8F * measure(),
                            .is_known = coin(),
                            .is_stated = coin(),
                            .is_wide = coin(),
                            .has_begun = rarely(),
                            .pipes = some_pipes(),
                            .own_pipes = some_pipes()};
        return {{some_pid()}, {some_pid()}, {request}, {address(some_node()).text()}, {1e9F, 1e8F * measure()}};
    }

    DaemonMessage some_message() {
        Report report{std::vector<ProcessReport>(random_() % kPids)};
        for (auto& process : report.processes) process = some_process();
        DaemonMessage messages[] = {{report},
                                    {some_news()},
                                    {ReportDetails{{some_detail(), some_detail()}, measure(), measure()}},
                                    {HomeReason{some_pid()}},
                                    {MoveOutcome{some_move(), coin() ? "" : "error", rarely(), measure(), measure()}},
                                    {coin() ? DaemonMessage{NodesQuery{}} : DaemonMessage{WhyQuery{some_pid()}}}};
        return messages[random_() % std::size(messages)];
    }

    Bytes damaged(Bytes bytes) {
        if (rarely()) bytes = fuzz::noise(random_, 2 * kMaxDatagramBytes);
        if (coin()) fuzz::mutate(bytes, random_, 0, nasty);
        bytes.shrink_to_fit();  // A sanitizer then sees the first byte too many.
        totals_.inputs++;
        return bytes;
    }

    void feed_datagram() {
        auto sender = coin() ? last_asked_ : some_node();
        auto datagram =
            Datagram::decode(damaged(Datagram{sender, some_load(), {.name = "node"}, some_body()}.encode()));
        if (!datagram) return;
        totals_.accepted++;
        if (!Datagram::decode(datagram->encode())) broken("an accepted datagram does not survive its own encoder");
        member_.receive(*datagram, address(rarely() ? some_node() : sender), now_);
    }

    void feed_message() {
        auto message = DaemonMessage::decode(damaged(to_bytes(some_message())));
        if (!message) return;
        totals_.accepted++;
        auto& balancer = member_.balancer();
        const auto* body = &message->body;
        if (const auto* report = std::get_if<Report>(body)) balancer.on_report(some_client(), *report, now_);
        if (const auto* news = std::get_if<TaskNews>(body)) balancer.on_tasks(some_client(), coin(), *news, now_);
        if (const auto* details = std::get_if<ReportDetails>(body)) balancer.on_details(some_client(), *details);
        if (const auto* asked = std::get_if<HomeReason>(body)) check_answer({balancer.why_at_home(asked->pid, now_)});
        if (const auto* outcome = std::get_if<MoveOutcome>(body)) balancer.on_outcome(*outcome, now_);
        if (const auto* query = std::get_if<WhyQuery>(body)) check_answer({balancer.why(query->pid, now_)});
        if (std::holds_alternative<NodesQuery>(*body)) check_answer({member_.nodes(now_)});
    }

    Random& random_;
    Totals& totals_;
    ClusterMember member_;
    double now_ = 1;
    uint64_t last_move_ = 0;
    NodeId last_asked_ = 2;
    std::array<std::string, kPids> places_;
};

}  // namespace

// NOLINTNEXTLINE(bugprone-exception-escape): an exception is a finding, and ends the fuzzer.
int main(int argc, char** argv) {
    fuzz::Session session(argc, argv);
    auto& random = session.random;
    Totals totals;
    while (session.goes_on()) {
        Trial trial(random, totals);
        for (int i = 0; i < 2000; i++) trial.step();
    }
    std::printf("fuzz_cluster: %lu inputs (%lu accepted), %lu proposals\n", totals.inputs, totals.accepted,
                totals.proposals);
    return 0;
}
