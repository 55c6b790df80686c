#include "supervisor/cli/cli.h"
#include "protocol/base/stderr.h"
#include <CLI/CLI.hpp>
#include <algorithm>
#include <charconv>
#include <cstdlib>
#include <fmt/core.h>

namespace omx {
namespace {

constexpr const char* kVersion = "omxsup " OMX_VERSION;
struct Parsed {
    RunOptions run;
    NodeOptions node;
    DoctorOptions doctor;
    SyscallsOptions syscalls;
    PsOptions ps;
    MoveOptions move;
    AttachOptions attach;
    NodesOptions cluster;
    WhyOptions why;
    std::string nodes;
    bool local_node = false, home = false, json = false, markdown = false;
    std::string stats, trace;            // empty: stderr
    std::vector<std::string> limits;     // NAME=N
    std::vector<int64_t> skew;           // of CLOCK_REALTIME, CLOCK_MONOTONIC
};

// What is wrong with it; CLI11's own words would name the biggest number that there is.
std::string is_pid(const std::string& text) {
    int pid = 0;
    auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), pid);
    bool is_one = error == std::errc() && end == text.data() + text.size() && pid > 0;
    return is_one ? "" : fmt::format("'{}' is not the number of a process", text);
}

void add_link_option(CLI::App& app, std::string& link) {
    // Hidden: only tests and fault-finding want to force the fallback.
    app.add_option("--link", link)->check(CLI::IsMember({"auto", "io_uring", "epoll"}))->group("");
}

void add_lanes_option(CLI::App& app, std::string& lanes) {
    app.add_option("--lanes", lanes)->check(CLI::IsMember({"auto", "off", "always"}))->group("");      // likewise
}

void add_patience_option(CLI::App& app, unsigned& seconds) {
    app.add_option("--patience", seconds)->check(CLI::Range(1, 86400))->group("");                     // likewise
}

void add_grace_option(CLI::App& app, unsigned& seconds) {
    app.add_option("--grace", seconds, "Join a broken link anew for so long (60); 0: don't")
        ->check(CLI::Range(0, 86400))->type_name("SECONDS");
}

CLI::App* add_run(CLI::App& app, Parsed& p) {
    auto run = app.add_subcommand("run", "Run COMMAND in the cluster, or where you say");
    run->footer("omxsup run [OPTIONS] [--] COMMAND [ARG...]: COMMAND begins at the first word that is no option.\n"
                "Without --on, --local-node and --home: the node named by $OMXSUP_ON if that is set, else wherever\n"
                "the balancer likes if this machine's node is in a cluster, else home.");
    auto on = run->add_option("--on", p.nodes, "Node to run on, or several: HOST[:PORT] or unix:PATH")
                  ->type_name("ADDR[,ADDR...]");
    auto local = run->add_flag("--local-node", p.local_node, "Run on a node started on this machine for this job only");
    auto home = run->add_flag("--home", p.home, "Run here, untouched");
    on->excludes(local, home);
    local->excludes(home);
    auto report = [run](const char* option, std::string& file, const char* what) {
        run->add_option(option, file, what)->expected(0, 1)->type_name("[=FILE]");
    };
    report("--stats", p.stats, "At the end tell what the job cost, to FILE or stderr");
    report("--trace", p.trace, "Tell every forwarded call, to FILE or stderr");
    run->add_option("--limit", p.limits, "The most that a node may take up here: deputies=N, files=N, queue-bytes=N")
        ->take_all()->allow_extra_args(false)->type_name("NAME=N");
    add_grace_option(*run, p.run.grace_s);
    add_link_option(*run, p.run.link);
    add_lanes_option(*run, p.run.lanes);
    add_patience_option(*run, p.run.patience_s);
    run->add_flag("--spread", p.run.spread)->group("");
    run->add_flag("--no-room", p.run.no_room)->group("");
    return run;
}

CLI::App* add_attach(CLI::App& app, Parsed& p) {
    auto attach = app.add_subcommand("attach", "Take on a process that runs already, and move it to another node");
    attach->footer(
        "It runs there until it ends or is brought home (migrate, detach). ^C brings it home and lets go of it.\n"
        "Without --to and --local-node: the node named by $OMXSUP_ON if that is set, else wherever the balancer likes.");
    attach->add_option("PID", p.attach.pid, "Its number")->required()->check(is_pid);
    auto to =
        attach->add_option("--to", p.attach.job.node, "Node to run on: HOST[:PORT] or unix:PATH")->type_name("ADDR");
    attach->add_flag("--local-node", p.local_node, "Run on a node started on this machine for this job only")
        ->excludes(to);
    attach->add_flag("--family", p.attach.family, "And all its descendants");
    add_grace_option(*attach, p.attach.job.grace_s);
    add_link_option(*attach, p.attach.job.link);
    add_lanes_option(*attach, p.attach.job.lanes);
    add_patience_option(*attach, p.attach.job.patience_s);
    return attach;
}

CLI::App* add_node(CLI::App& app, Parsed& p) {
    auto node = app.add_subcommand("node", "Take in programs from other machines, and balance this one's jobs");
    node->footer("The port is 7117 unless you name one. A node with --listen alone is in no cluster until another joins it.\n"
                 "$OMXSUP_DAEMON names its local socket, where one user runs several nodes on a machine.");
    node->add_option("--listen", p.node.listen, "HOST[:PORT] or unix:PATH (default: loopback; with --insecure all interfaces)")
        ->type_name("ADDR");
    node->add_option("--join", p.node.join, "Join the cluster that these nodes are in")
        ->delimiter(',')->allow_extra_args(false)->type_name("HOST[:PORT],...");
    node->add_flag("--discover", p.node.discover, "Find the cluster on the local network by multicast");
    node->add_option("--cpus", p.node.cpus, "Lend only these CPUs, as in 0-3,8")->type_name("LIST");
    node->add_option("--name", p.node.name, "Name to show (default: the host's)");
    node->add_flag("--low-latency", p.node.low_latency, "Keep the CPUs out of deep sleep (needs /dev/cpu_dma_latency)");
    node->add_flag("--insecure", p.node.insecure, "Serve whoever connects; links aren't encrypted yet");
    node->add_flag("--all-cpus", p.node.all_cpus, "Guests may use CPUs whose numbers their home doesn't have");
    node->add_option("--cache-bytes", p.node.cache_bytes, "File contents kept for later guests")
        ->transform(CLI::AsSizeValue(false));
    node->add_option("--lazy-above", p.node.lazy_above, "Mapped files bigger than that are fetched as they are touched")
        ->transform(CLI::AsSizeValue(false));
    node->add_option("--lazy-bytes", p.node.lazy_bytes, "Of those a job keeps so much here (default: until memory gets short)")
        ->transform(CLI::AsSizeValue(false));
    node->add_option("--without", p.node.without)->delimiter(',')->check(CLI::IsMember(kForegone))->group("");
    node->add_option("--test-skew", p.skew)->delimiter(',')->expected(1, 2)->group("");      // likewise
    node->add_flag("--ignore-cpu", p.node.ignore_cpu)->group("");      // tests only
    node->add_option("--test-cpu", p.node.test_cpu)->group("");
    add_link_option(*node, p.node.link);
    add_lanes_option(*node, p.node.lanes);
    add_patience_option(*node, p.node.patience_s);
    return node;
}

CLI::App* add_doctor(CLI::App& app, Parsed& p) {
    auto doctor = app.add_subcommand("doctor", "Try out what this kernel, and that node, offer");
    doctor->add_option("NODE", p.doctor.node, "HOST[:PORT] or unix:PATH of a node to try");
    doctor->add_flag("--json", p.doctor.json, "Print JSON");
    return doctor;
}

CLI::App* add_syscalls(CLI::App& app, Parsed& p) {
    auto syscalls = app.add_subcommand("syscalls", "Print where each system call runs");
    auto json = syscalls->add_flag("--json", p.json, "Print JSON");
    syscalls->add_flag("--markdown", p.markdown, "Print docs/syscalls.md")->excludes(json);
    return syscalls;
}

CLI::App* add_ps(CLI::App& app, Parsed& p) {
    auto ps = app.add_subcommand("ps", "Show the processes of running jobs, and where each is");
    ps->add_flag("--json", p.ps.json, "Print JSON");
    return ps;
}

CLI::App* add_nodes(CLI::App& app, Parsed& p) {
    auto nodes = app.add_subcommand("nodes", "Show the nodes of the cluster, and their load");
    nodes->add_flag("--json", p.cluster.json, "Print JSON");
    return nodes;
}

CLI::App* add_why(CLI::App& app, Parsed& p) {
    auto why = app.add_subcommand("why", "Explain why a process is where it is");
    why->add_option("PID", p.why.pid, "Its number, here")->required()->check(is_pid);
    why->add_flag("--json", p.why.json, "Print JSON");
    return why;
}

CLI::App* add_migrate(CLI::App& app, Parsed& p) {
    auto migrate = app.add_subcommand("migrate", "Move a process home or to a node, or hand it to the balancer");
    migrate->add_option("PID", p.move.pid, "Its number, here")->required()->check(is_pid);
    migrate->add_option("PLACE", p.move.to, "home, balance, or a node's name or address")->required();
    return migrate;
}

CLI::App* add_detach(CLI::App& app, Parsed& p) {
    auto detach = app.add_subcommand("detach", "Bring a process of a job home and let go of it");
    detach->add_option("PID", p.move.pid, "Its number, here")->required()->check(is_pid);
    return detach;
}

// Where COMMAND begins in `run`'s words: behind "--" or at the first word that is no option. CLI11 has prefix_command
// for this, but lets "--" through in some places only, so COMMAND is cut off before CLI11 sees it.
int find_command(const CLI::App& run, int argc, char** argv) {
    int at = 2;
    for (; at < argc && argv[at][0] == '-' && argv[at][1] != 0; ++at) {
        if (std::string_view(argv[at]) == "--") return at;
        auto option = run.get_option_no_throw(argv[at]);           // null for --on=X too, which has its value with it
        if (option != nullptr && option->get_items_expected_min() > 0) ++at;
    }
    return std::min(at, argc);
}

bool set_limit(std::string_view word, JobLimits& limits) {
    auto name = word.substr(0, word.find('='));
    auto limit = name == "deputies"      ? &limits.deputies
                 : name == "files"       ? &limits.files
                 : name == "queue-bytes" ? &limits.queue_bytes
                                         : nullptr;
    if (!limit || name.size() == word.size()) return false;
    auto [end, error] = std::from_chars(word.data() + name.size() + 1, word.data() + word.size(), *limit);
    return error == std::errc() && end == word.data() + word.size();
}

std::string set_nodes(const std::string& list, RunOptions& run) {
    auto nodes = CLI::detail::split(list, ',');
    if (nodes.empty() || std::ranges::count(nodes, "")) return "run: --on needs an address";
    if (nodes.size() > kMostNodes) return fmt::format("run: a job has {} nodes at most", kMostNodes);
    for (auto& node : nodes) node = with_default_port(node);
    run.node = nodes.front();
    run.more_nodes.assign(nodes.begin() + 1, nodes.end());
    return "";
}

std::string finish_run(const CLI::App& run, Parsed& p) {
    using Where = RunOptions::Where;
    if (p.local_node) {
        p.run.where = Where::local_node;
    } else if (run.count("--on") != 0) {
        p.run.where = Where::on;
    } else if (!p.home) {
        const char* on = std::getenv("OMXSUP_ON");
        p.nodes = on ? on : "";
        p.run.where_defaulted = p.nodes.empty();
        p.run.where = p.run.where_defaulted ? Where::home : Where::on;
    }
    if (p.run.where == Where::on)
        if (auto mistake = set_nodes(p.nodes, p.run); !mistake.empty()) return mistake;
    for (auto& word : p.limits)
        if (!set_limit(word, p.run.limits)) return fmt::format("run: --limit {} says nothing", word);
    if (run.count("--stats") != 0) p.run.stats = p.stats;
    if (run.count("--trace") != 0) p.run.trace = p.trace;
    return p.run.command.empty() ? "run: a COMMAND is missing" : "";
}

void finish_attach(Parsed& p) {
    using Where = RunOptions::Where;
    auto& job = p.attach.job;
    const char* on = std::getenv("OMXSUP_ON");
    if (job.node.empty() && !p.local_node && on) job.node = std::string_view(on).substr(0, std::string_view(on).find(','));
    job.node = with_default_port(job.node);
    job.where = p.local_node ? Where::local_node : job.node.empty() ? Where::home : Where::on;
    job.command = {"attach", std::to_string(p.attach.pid)};
}

struct {
    std::string_view name;
    CLI::App* (*add)(CLI::App&, Parsed&);
} constexpr kCommands[] = {{"run", add_run},           {"node", add_node},       {"doctor", add_doctor},
                           {"syscalls", add_syscalls}, {"ps", add_ps},           {"migrate", add_migrate},
                           {"detach", add_detach},     {"attach", add_attach},   {"nodes", add_nodes},
                           {"why", add_why}};

std::unexpected<Finished> wrong(std::string what) {
    for (char& c : what) c = c == '\n' ? ' ' : c;      // one line, whatever CLI11 has to say
    print_to_stderr("omxsup: {} (see omxsup --help)\n", what);
    return std::unexpected(Finished{kExitOurFailure});
}

std::expected<Invocation, Finished> finish(const CLI::App& chosen, Parsed& p) {
    auto& name = chosen.get_name();
    if (name == "run") {
        if (auto mistake = finish_run(chosen, p); !mistake.empty()) return wrong(mistake);
        return std::move(p.run);
    }
    if (name == "attach") {
        finish_attach(p);
        return std::move(p.attach);
    }
    if (name == "node") {
        std::ranges::copy(p.skew, p.node.test_skew);
        if (chosen.count("--listen") != 0 && p.node.listen.empty()) return wrong("node: --listen needs an address");
        p.node.listen = with_default_port(p.node.listen);
        for (auto& seed : p.node.join) seed = with_default_port(seed);
        return std::move(p.node);
    }
    if (name == "nodes") return p.cluster;
    if (name == "why") return p.why;
    p.doctor.node = with_default_port(p.doctor.node);
    if (name == "doctor") return std::move(p.doctor);
    if (name == "ps") return p.ps;
    p.move.detach = name == "detach";
    if (name == "migrate" || p.move.detach) return std::move(p.move);
    using Format = SyscallsOptions::Format;
    p.syscalls.format = p.json ? Format::json : p.markdown ? Format::markdown : Format::text;
    return p.syscalls;
}

}  // namespace

std::expected<Invocation, Finished> parse_command_line(int argc, char** argv) {
    CLI::App app("omxsup: run a program on another Linux machine as if it ran here", "omxsup");
    app.set_version_flag("--version", kVersion);
    app.require_subcommand(1);
    Parsed p;
    std::string_view first = argc > 1 ? argv[1] : "";
    // To describe every command is a good part of what a short one takes.
    bool one = std::ranges::any_of(kCommands, [&](auto& c) { return c.name == first; });
    for (auto& command : kCommands)
        if (!one || command.name == first) command.add(app, p);
    int ours = argc;
    if (first == "run") {
        ours = find_command(*app.get_subcommand("run"), argc, argv);
        int command = ours < argc && std::string_view(argv[ours]) == "--" ? ours + 1 : ours;
        p.run.command.assign(argv + command, argv + argc);
    }
    try {
        app.parse(ours, argv);
    } catch (const CLI::Success& asked) {              // --help, --version
        return std::unexpected(Finished{app.exit(asked)});
    } catch (const CLI::ParseError& mistake) {
        return wrong(mistake.what());
    }
    auto& chosen = *app.get_subcommands().at(0);
    return finish(chosen, p);
}

}  // namespace omx
