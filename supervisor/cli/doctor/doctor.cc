#include "loader/image/cpu_needs.h"
#include "loader/image/hard_limits.h"
#include "loader/os/cpu.h"
#include "loader/os/cpu_usage.h"
#include "protocol/base/json.h"
#include "protocol/base/text.h"
#include "protocol/cluster/daemon_socket.h"
#include "protocol/cluster/system_service.h"
#include "protocol/security/key_store.h"
#include "protocol/security/voucher.h"
#include "protocol/transport/tunnel_address.h"
#include "supervisor/cli/service/systemd_unit.h"
#include "supervisor/links/node/node_trust.h"
#include "supervisor/links/node/greeting.h"
#include "protocol/transport/listener_owner.h"
#include "supervisor/cli/doctor/probe.h"
#include "supervisor/cli/mount/mount_command.h"
#include "supervisor/links/node/node_channel.h"
#include "supervisor/links/ssh/tunnel.h"
#include "supervisor/cli/doctor/policy_command.h"
#include "supervisor/cli/run/commands.h"
#include <chrono>
#include <fmt/ranges.h>
#include <vector>

namespace omx {

namespace {

using Clock = std::chrono::steady_clock;
using State = Finding::State;

struct Line {
    std::string what;
    Finding finding;
};

int64_t microseconds_since(Clock::time_point start) {
    return std::chrono::duration_cast<std::chrono::microseconds>(Clock::now() - start).count();
}

// The shortest of some pings: the others waited for a CPU to wake.
Result<int64_t> round_trip_us(Link& link) {
    int64_t best = INT64_MAX;
    for (uint64_t id = 1; id <= 20; ++id) {
        auto start = Clock::now();
        link.send(FrameType::ping, id, View());
        auto pong = link.receive_wait(kHelloMs);
        while (pong && pong->type == FrameType::clock_ask) pong = link.receive_wait(kHelloMs);
        if (!pong) return std::unexpected(pong.error());
        if (pong->type != FrameType::pong) return fail("the node answers a ping with something else");
        best = std::min(best, microseconds_since(start));
    }
    return best;
}

Finding compare_cpus(const Hello& home, const Hello& node) {
    if (auto saving = check_register_saving(node.cpu, home.cpu); !saving)
        return missing(saving.error().what, "swap the roles: run from the newer machine on the older one");
    auto exposed = features_exposed(node.cpu, home.cpu);
    if (!exposed.empty() && !home.allows_richer_cpu)
        return missing(fmt::format("the node has features that this machine lacks ({}), and can't hide them", exposed),
                       "add --allow-richer-cpus, or `allow-richer-cpus = true` to your policy; or run from the newer machine on the older one");
    if (auto lacking = essentials_missing(home.cpu, node.cpu); !lacking.empty())
        return degraded(fmt::format("processes that have run here can't move to the node, which lacks {}", lacking),
                        "start programs there with `omxsup run --on`");
    if (!exposed.empty()) return found(fmt::format("your policy allows its further features ({})", exposed));
    bool is_richer = !features_beyond(node.cpu, home.cpu).empty();
    if (is_richer && !has_feature(node.cpu, "cpuid_fault")) return found("no common library uses the node's further features");
    return found(is_richer ? "the node hides the features that this machine lacks" : "the node's features are within this machine's");
}

Finding compare_pid_max(const Hello& home, const Hello& node) {
    if (node.pid_max >= home.pid_max) return found(fmt::format("up to {}, here up to {}", node.pid_max, home.pid_max));
    return missing(fmt::format("up to {}, here up to {}", node.pid_max, home.pid_max),
                   fmt::format("on the node: sudo sysctl kernel.pid_max={}", home.pid_max));
}

// A job that is started from the same shell has our limits.
Finding compare_limits(const Hello& node) {
    auto limits = describe(node.hard_limits);
    if (limits.empty()) return found("it reports none");
    if (check_limits(HomePid(getpid()), node.hard_limits)) return found(limits + "; a process that wants more stays at home");
    return degraded(limits + "; jobs from this shell have higher limits, and stay at home",
                    "lower theirs with `ulimit`, or start the node without these hard limits (see `ulimit -Ha` there)");
}

Finding protection_of(const Link& link, const std::string& address) {
    if (link.key()) return found(fmt::format("TLS 1.3, to the member with key {}", fingerprint(link.key()->peer)));
    if (!is_exposed(link)) return found(is_tunnel_address(address) ? "ssh" : "it stays on this machine");
    return degraded("neither encrypted nor authenticated", "use USER@HOST, or `omxsup cluster init` and `omxsup cluster add`");
}

Finding examine_system_service(uid_t service) {
    auto answer = ask_for_voucher(service, {});
    if (!answer) return degraded(answer.error().what, "as root: systemctl start omxsup");
    if (auto nodes = nodes_of_cluster(); nodes && !nodes->empty() && nodes->front().unusable == kNodeIsRemoved)
        return missing("this machine has been removed from its cluster", "as root: omxsup cluster leave --system");
    return found(fmt::format("the system service {} vouches for you, in cluster {}", answer->voucher.machine.name,
                             fingerprint(answer->cluster)));
}

// Every file is read, because a damaged one stops the node or a job only later.
Finding examine_keys() {
    if (auto service = system_service_in_use()) return examine_system_service(*service);
    auto store = KeyStore::of_user();
    if (!store.is_member()) return found("none; `omxsup cluster init` makes them");
    auto own = store.identity();
    auto revocations = own ? store.revocations() : std::unexpected(own.error());
    Status rest = revocations ? Status() : std::unexpected(revocations.error());
    if (auto addresses = store.addresses(); rest && !addresses) rest = std::unexpected(addresses.error());
    if (auto members = store.members(); rest && !members) rest = std::unexpected(members.error());
    if (auto key = store.cluster_key(); rest && store.has_cluster_key() && !key) rest = std::unexpected(key.error());
    if (!rest) return missing(rest.error().what, "");
    if (is_revoked(*revocations, own->admission.member))
        return missing("this machine has been removed from its cluster", "omxsup cluster leave");
    return found(fmt::format("{} with key {}, in cluster {}", own->admission.name, fingerprint(own->admission.member),
                             fingerprint(own->cluster)));
}

// At a shutdown, the time-out of the user's whole systemd instance cuts short that of the node's unit.
std::optional<Finding> examine_stop_time() {
    constexpr uint64_t kMibPerSecond = 100;
    auto daemon = daemon_pid(own_daemon_socket_name());
    if (!daemon || !read_proc_file(fmt::format("/proc/{}/cgroup", *daemon)).contains("/user@")) return std::nullopt;
    auto unit = fmt::format("user@{}.service", geteuid());
    auto time = parse_time_span(outcome_of({"systemctl", "show", "--value", "--property=TimeoutStopUSec", unit}).output);
    auto nodes = nodes_of_cluster();
    if (!time || !nodes || nodes->empty()) return found("guests have as long as they need");
    auto enough = static_cast<uint64_t>(time->count()) * kMibPerSecond, most = uint64_t{nodes->front().total_mib};
    auto text = fmt::format("{} gives guests {} s, which is enough for {} MiB at 1 Gbit/s", unit, time->count(), enough);
    if (most <= enough) return found(text);
    return degraded(fmt::format("{}; they may have {} MiB, and those that have not left are lost", text, most),
                    fmt::format("run `omxsup ctl expel` before a shutdown; or, as root, `systemctl edit {}` and set TimeoutStopSec={}",
                                unit, 2 * most / kMibPerSecond + 60));
}

Finding examine_policy() {
    auto loaded = load_policy();
    auto problems = problems_of(loaded);
    if (!problems.empty()) return degraded(fmt::format("{}", fmt::join(problems, ". ")), "correct it, and run `omxsup policy check`");
    return found(loaded.files.empty() ? "no file" : fmt::format("{}", fmt::join(loaded.files, ", ")));
}

Result<std::vector<Line>> try_node(const std::string& text) {
    auto start = Clock::now();
    trust_other_users(true);                               // a hello and pings give the node no power
    auto channel = OMX_VALUE(open_node_channel(text, {.timeout_ms = kConnectMs}));
    auto connect_us = microseconds_since(start);
    auto owner = channel->key() ? Status() : check_listener_owner(channel->fd());
    OMX_TRY(Loop::make());
    Link link(std::move(channel), Loop::none());
    auto ours = hello_of_home("omxsup doctor");
    ours.allows_richer_cpu = load_policy().policy.allows_richer_cpus();
    auto node = OMX_VALUE(greet(link, text, ours));
    auto hello_us = microseconds_since(start);
    std::vector<Line> lines{
        {"node", found(fmt::format("{}, kernel {}, uid {}", node.host, node.kernel, node.uid))},
        {"node's version", found(fmt::format("both ends speak protocol {}", node.version))},
        {"node's process numbers", compare_pid_max(ours, node)},
        {"node's CPU", compare_cpus(ours, node)},
        {"node's hard limits", compare_limits(node)},
    };
    if (!owner)
        lines.push_back({"node's owner", degraded(fmt::format("{} {}", place_of_address(text), owner.error().what),
                                                  "start your own node, or give --insecure to run, attach and migrate")});
    lines.push_back({"link's protection", protection_of(link, text)});
    auto best = round_trip_us(link);
    auto ready = fmt::format("connected in {} µs, ready for a job after {} µs", connect_us, hello_us);
    auto way = best ? found(fmt::format("round trip {} µs; {}", *best, ready)) : missing(best.error().what, "");
    lines.push_back({"way to the node", std::move(way)});
    say_job_is_over(link);
    return lines;
}

std::vector<Line> examine(const DoctorOptions& options) {
    std::vector<Line> lines;
    for (auto list : {comfort_probes(), namespace_probes(), tracing_probes()})
        for (auto& probe : list) lines.push_back({std::string(probe.what), run_isolated(probe)});
    lines.push_back({"cluster keys", examine_keys()});
    lines.push_back({"policy", examine_policy()});
    if (auto stop = examine_stop_time()) lines.push_back({"time to leave at a shutdown", *stop});
    auto obstacle = fuse_obstacle();
    lines.push_back({"FUSE", obstacle ? degraded(obstacle->what + ", which `omxsup mount` needs", obstacle->remedy) : found("`omxsup mount` can use it")});
    if (options.node.empty()) return lines;
    auto address = open_tunnel(options.node, kPatienceSeconds);
    auto node = address ? try_node(*address) : std::unexpected(address.error());
    std::string remedy = "on that machine, `omxsup cluster start` if it is a member, or else omxsup node --listen ADDR as the same user";
    if (is_ssh_place(options.node))
        remedy = address ? "run `omxsup doctor` on that machine" : fmt::format("make `ssh {} true` work first", printable(options.node));
    if (!node) lines.push_back({"node", missing(node.error().what, remedy)});
    else lines.insert(lines.end(), node->begin(), node->end());
    return lines;
}

void print_text(const std::vector<Line>& lines) {
    for (auto& [what, f] : lines) {
        fmt::print("{:<9} {}{}{}\n", name(f.state), what, f.detail.empty() ? "" : ": ", printable(f.detail));
        if (f.state != State::ok && !f.remedy.empty()) fmt::print("{:<9}   remedy: {}\n", "", f.remedy);
    }
}

Json finding_json(const Line& line) {
    auto& f = line.finding;
    return Json::object({{"what", line.what}, {"state", name(f.state)}, {"detail", f.detail}, {"remedy", f.remedy}});
}

}  // namespace

int run_command(const DoctorOptions& options) {
    auto lines = examine(options);
    bool usable = true;
    for (auto& line : lines) usable = usable && line.finding.state != State::missing;
    if (options.json) fmt::print("{}", Json::object({{"usable", usable}, {"findings", Json::array(lines, finding_json)}}).lines());
    else print_text(lines);
    return usable ? 0 : 1;
}

}  // namespace omx
