#include "supervisor/cli/main/cli.h"
#include "protocol/base/stderr.h"
#include "protocol/base/text.h"
#include "protocol/base/words.h"
#include "supervisor/cli/main/help_formatter.h"
#include "supervisor/cli/run/member_address.h"
#include "supervisor/base/options/version.h"
#include <CLI/CLI.hpp>
#include <algorithm>
#include <charconv>
#include <cstdlib>
#include <fmt/core.h>

namespace omx {
namespace {

struct Parsed {
    RunOptions run;
    NodeOptions node;
    DoctorOptions doctor;
    SyscallsOptions syscalls;
    PsOptions ps;
    NodeChoice guests_on;
    MoveOptions move;
    AttachOptions attach;
    NodesOptions cluster;
    WhyOptions why;
    ClusterOptions members;
    PolicyOptions policy;
    TopOptions top;
    CtlOptions ctl;
    EventsOptions events;
    CheckpointOptions checkpoint;
    MountOptions mount;
    JobsOptions jobs;
    CancelOptions cancel;
    SaveOptions save;
    RestoreOptions restore;
    std::vector<std::string> nodes;      // each may be a list
    bool insecure = false, local_node = false, home = false, json = false, markdown = false;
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

std::string to_bytes(std::string& text) {
    auto size = parse_size(text);
    if (!size) return fmt::format("'{}' is not a size, such as 4096, 64M or 1.5G", text);
    text = std::to_string(*size);
    return "";
}

// Batch systems read a bare number as megabytes, so a tiny size is a slip.
std::string to_task_memory(std::string& text) {
    if (auto size = parse_size(text); size && *size < (1 << 20))
        return fmt::format("'{}' is less than 1M; give a size with its unit, such as 500M or 2G", text);
    return to_bytes(text);
}

std::string is_node_name(const std::string& name) {
    if (is_reserved_place(name)) return fmt::format("`omxsup migrate PID {}` means something else; choose another name", name);
    if (name.starts_with('-')) return fmt::format("a name is missing before {}", name);
    return "";
}

void add_size_option(CLI::App& app, const char* name, uint64_t& bytes, const char* what) {
    app.add_option(name, bytes, what)->transform(CLI::Validator(to_bytes, ""))->type_name("SIZE");
}

void add_insecure_flag(CLI::App& app, Parsed& p) {
    app.add_flag("--insecure", p.insecure, "Also use another user's node on this machine; it can act in your name");
}

void add_richer_cpus_flag(CLI::App& app, bool& allows) {
    app.add_flag("--allow-richer-cpus", allows,
                 "Also use nodes whose CPU has more features; a program that starts to use those there may fail");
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

void add_recover_option(CLI::App& app, RecoverMode& mode) {
    app.add_option_function<std::string>("--recover", [&mode](const std::string& word) { mode = recover_mode_named(word); },
                                         "Survive a node's death by checkpoints: auto (if balanced), always, repeat or off (otherwise)")
        ->transform(CLI::IsMember({"auto", "always", "repeat", "off"}, CLI::ignore_case).description(""))->type_name("MODE");
}

void add_grace_option(CLI::App& app, unsigned& seconds) {
    app.add_option("--grace", seconds, "Join a broken link anew for so long (60); 0: don't")
        ->check(CLI::Range(0, 86400))->type_name("SECONDS");
}

// A number would be taken for a pid.
std::string is_job_name(const std::string& name) {
    constexpr size_t kMostBytes = 64;
    if (name.empty() || name.starts_with('-')) return "a name is missing";
    if (name.size() > kMostBytes) return fmt::format("a job's name may have {} bytes at most", kMostBytes);
    if (printable(name) != name) return "a job's name must be UTF-8 without control characters";
    if (name.find_first_not_of("0123456789") == std::string::npos)
        return fmt::format("'{0}' would be taken for a pid; choose a name such as run{0}", name);
    return "";
}

void add_name_option(CLI::App& app, std::string& name) {
    app.add_option("--name", name, "A name for `omxsup jobs` and `omxsup cancel`")->check(is_job_name)->type_name("NAME");
}

// Batch systems read a bare number as minutes and `sleep` as seconds, so the unit is needed.
std::string to_seconds(std::string& text) {
    constexpr double kDay = 86400;
    const std::map<std::string, double> units{{"s", 1}, {"sec", 1}, {"m", 60}, {"min", 60}, {"h", 3600}, {"d", kDay}};
    double number = 0;
    std::string_view rest(std::from_chars(text.data(), text.data() + text.size(), number).ptr);
    auto unit = units.find(lower_case(rest.substr(rest.starts_with(' '))));
    double seconds = unit == units.end() ? 0 : number * unit->second;
    if (!(seconds >= 1 && seconds <= 365 * kDay))
        return fmt::format("'{}' is not a time between 1s and 365d with its unit, such as 90s, 30m or 1.5h", text);
    text = std::to_string(std::lround(seconds));
    return "";
}

void add_secrets_flag(CLI::App& app, bool& includes) {
    app.add_flag("--save-secrets", includes, "Also write locked or non-dumpable memory to the file");
}

// Returns --save-to and --save-every.
std::array<CLI::Option*, 2> add_save_options(CLI::App& app, SaveSchedule& saves) {
    auto to = app.add_option("--save-to", saves.file, "Save the job there when it is told to end, as at a shutdown")
                  ->check([](const std::string& file) { return file.empty() ? "give the name of a file" : ""; })->type_name("FILE");
    auto every = app.add_option("--save-every", saves.every_s, "Also save it so often, such as 30m")
                     ->transform(CLI::Validator(to_seconds, ""))->type_name("TIME");
    add_secrets_flag(app, saves.includes_secrets);
    return {to, every};
}

// Returns --on, --local-node and --home.
std::array<CLI::Option*, 3> add_place_options(CLI::App& app, Parsed& p) {
    auto on = app.add_option("--on,--to", p.nodes, "Node to run on, or several: USER@HOST or ssh://HOST (by ssh), HOST[:PORT], unix:PATH")
                  ->allow_extra_args(false)->type_name("ADDR[,ADDR...]");
    auto local = app.add_flag("--local-node", p.local_node, "Run on a node started on this machine for this job only");
    auto home = app.add_flag("--home", p.home, "Run here, untouched");
    on->excludes(local, home);
    local->excludes(home);
    app.add_option("--nodes", p.run.rules.nodes, "Let the balancer use only these nodes besides home; wildcards work")
        ->allow_extra_args(false)->type_name("NAME[,NAME...]")->excludes(on, local, home);
    return {on, local, home};
}

CLI::App* add_run(CLI::App& app, Parsed& p) {
    auto run = app.add_subcommand("run", "Run COMMAND in the cluster, or where you say");
    run->footer("COMMAND begins at the first word that is no option.\n"
                "Give at most one of --on, --local-node and --home. Without them the job runs on the nodes in $OMXSUP_ON\n"
                "if that is set, else wherever the balancer likes if this machine is in a cluster, else at home.\n"
                "--memory and --nodes are for the balancer.");
    add_name_option(*run, p.run.name);
    auto [on, local, home] = add_place_options(*run, p);
    auto report = [run](const char* option, std::string& file, const char* what) {
        run->add_option(option, file, what)->expected(0, 1)->type_name("[=FILE]");
    };
    report("--stats", p.stats, "At the end tell what the job cost, to FILE or stderr");
    report("--trace", p.trace, "Tell every forwarded call, to FILE or stderr");
    run->add_flag("--summary", p.run.prints_summary, "At the end tell which machines were used, and what kept work at home");
    run->add_option("--timeline", p.run.timeline, "At the end draw where each process ran, as SVG")
        ->check([](const std::string& file) { return file.empty() ? "give the name of a file" : ""; })->type_name("FILE");
    run->add_option("--limit", p.limits, "The most that a node may take up here: deputies=N, files=N, queue-bytes=SIZE")
        ->take_all()->allow_extra_args(false)->type_name("NAME=N");
    auto& steering = p.run.rules.steering;
    run->add_flag("--wide", steering.is_wide, "Show the cluster's CPUs to programs that size a pool of processes");
    run->add_option("--memory", p.run.task_memory_bytes, "The memory that each task needs; a task waits until a machine has that much")
        ->transform(CLI::Validator(to_task_memory, ""))->type_name("SIZE")->excludes(on, local, home);
    run->add_flag("--lock", steering.locked, "Let nothing move by itself until `omxsup unlock`");
    auto cpu = run->add_flag_callback("--cpu-bound", [&] { steering.bound = Bound::cpu; }, "Tell the balancer that it will mostly compute");
    run->add_flag_callback("--io-bound", [&] { steering.bound = Bound::io; }, "Tell the balancer that it will mostly do I/O")->excludes(cpu);
    add_recover_option(*run, steering.recover);
    auto [save_to, save_every] = add_save_options(*run, p.run.saves);
    save_every->needs(save_to);
    run->get_option("--save-secrets")->needs(save_to);
    add_grace_option(*run, p.run.grace_s);
    add_insecure_flag(*run, p);
    add_richer_cpus_flag(*run, p.run.allows_richer_cpus);
    add_link_option(*run, p.run.link);
    add_lanes_option(*run, p.run.lanes);
    add_patience_option(*run, p.run.patience_s);
    run->add_flag("--spread", p.run.spread)->group("");
    run->add_flag("--no-room", p.run.no_room)->group("");
    run->add_flag("--trial", p.run.is_trial)->group("");
    return run;
}

CLI::App* add_attach(CLI::App& app, Parsed& p) {
    auto attach = app.add_subcommand("attach", "Take on a process that runs already, and move it to another node");
    attach->footer(
        "It runs there until it ends or is brought home (migrate, detach). ^C brings it home and lets go of it.\n"
        "Without --to and --local-node: the node named by $OMXSUP_ON if that is set, else wherever the balancer likes.");
    attach->add_option("PID", p.attach.pid, "Its number")->required()->check(is_pid);
    auto to = attach->add_option("--to,--on", p.attach.job.node, "Node to run on: USER@HOST or ssh://HOST (by ssh), HOST[:PORT], unix:PATH")
                  ->type_name("ADDR");
    attach->add_flag("--local-node", p.local_node, "Run on a node started on this machine for this job only")
        ->excludes(to);
    add_name_option(*attach, p.attach.job.name);
    attach->add_flag("--family", p.attach.family, "And all its descendants");
    add_recover_option(*attach, p.attach.job.rules.steering.recover);
    add_grace_option(*attach, p.attach.job.grace_s);
    add_insecure_flag(*attach, p);
    add_richer_cpus_flag(*attach, p.attach.job.allows_richer_cpus);
    add_link_option(*attach, p.attach.job.link);
    add_lanes_option(*attach, p.attach.job.lanes);
    add_patience_option(*attach, p.attach.job.patience_s);
    return attach;
}

// Less is more likely a forgotten unit than a wish.
std::string is_room_for_a_guest(const std::string& bytes) {
    return std::stoull(bytes) >= 16 << 20 ? "" : fmt::format("{} bytes leave no room for a guest; give 16M or more, as in 4G", bytes);
}

void add_guest_limits(CLI::App& node, NodeOptions& o) {
    auto add_memory = [&](const char* name, uint64_t& bytes, const char* what) {
        add_size_option(node, name, bytes, what);
        node.get_option(name)->check(is_room_for_a_guest);
    };
    auto add_count = [&](const char* name, std::optional<unsigned>& count, const char* what) {
        node.add_option(name, count, what)->check(CLI::Range(1, 4'000'000).description(""))->type_name("N");
    };
    add_memory("--max-memory", o.max_memory, "The most memory for all guests; one that outgrows it is sent away");
    add_memory("--job-memory", o.job_memory, "The same for each job");
    add_count("--max-processes", o.max_processes, "The most processes and threads of all guests; beyond that they go home");
    add_count("--job-processes", o.job_processes, "The same for each job (three quarters of that)");
    o.guest_nice = 19;
    node.add_option("--guest-nice", o.guest_nice, "The least nice value of guests (19); 0: they are as the node")
        ->check(CLI::Range(0, 19).description(""))->type_name("N")->envname("OMXSUP_GUEST_NICE");
}

CLI::App* add_node(CLI::App& app, Parsed& p) {
    auto node = app.add_subcommand("node", "Take in programs from other machines, and balance this one's jobs");
    node->footer("The port is 7117 unless you name one. A node with --listen alone is in no cluster until another joins it.\n"
                 "$OMXSUP_DAEMON names its local socket, where one user runs several nodes on a machine.");
    node->add_option("--listen", p.node.listen, "HOST[:PORT] or unix:PATH (default: all interfaces with a key or --insecure, else loopback)")
        ->type_name("ADDR");
    node->add_option("--join", p.node.join, "Join the cluster that these nodes are in")
        ->allow_extra_args(false)->type_name("HOST[:PORT],...");
    node->add_option("--export", p.node.exports, "Offer this directory to `omxsup mount`")
        ->allow_extra_args(false)->type_name("NAME=PATH[:ro][:allow=USER@HOST,...]");
    auto token = node->add_option("--token", p.node.token, "Be admitted by this line from `omxsup cluster token`")->type_name("TOKEN");
    node->add_flag("--discover", p.node.discover, "Find the cluster on the local network by multicast");
    node->add_option("--cpus", p.node.cpus, "Lend only these CPUs, as in 0-3,8")->type_name("LIST");
    node->add_option("--name", p.node.name, "Name to show (default: the host's)")->check(is_node_name);
    node->add_flag("--low-latency", p.node.low_latency, "Keep the CPUs out of deep sleep (needs /dev/cpu_dma_latency)");
    auto system = node->add_flag("--system", p.node.system, "Be the system service that all users share (needs root)");
    node->add_flag("--insecure", p.node.insecure, "Serve whoever connects, without encryption")->excludes(token)->excludes(system);
    node->add_flag("--all-cpus", p.node.all_cpus, "Show guests real CPU numbers, even those that their home lacks");
    node->add_option("--max-jobs", p.node.max_jobs, fmt::format("Refuse jobs beyond so many at once ({})", p.node.max_jobs))
        ->check(CLI::Range(1, 1'000'000).description(""))->type_name("N");
    node->add_option("--max-jobs-per-user", p.node.max_jobs_per_user, "The same for each user with a key (--system: half of that)")
        ->check(CLI::Range(1, 1'000'000).description(""))->type_name("N");
    node->add_option("--metrics", p.node.metrics, "Serve Prometheus metrics at HOST:PORT")->type_name("ADDR");
    node->add_flag("--log", p.node.writes_log, "Write the log that `omxsup cluster logs` shows");
    node->add_option("--orphan-seconds", p.node.orphan_seconds, "Keep the guests of a silent home for so long (86400)")
        ->check(CLI::Range(0, 30 * 86400).description(""))->type_name("SECONDS");
    add_guest_limits(*node, p.node);
    add_size_option(*node, "--cache-bytes", p.node.cache_bytes, "File contents kept for later guests");
    add_size_option(*node, "--piece-bytes", p.node.piece_bytes, "Pieces of big files kept for other processes and nodes (default: a quarter of the memory)");
    add_size_option(*node, "--lazy-above", p.node.lazy_above, "Mapped files bigger than that are fetched as they are touched");
    add_size_option(*node, "--lazy-bytes", p.node.lazy_bytes, "Of those a job keeps so much here (default: until memory gets short)");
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
    doctor->add_option("NODE", p.doctor.node, "A node to try: USER@HOST or ssh://HOST (by ssh), HOST[:PORT], unix:PATH");
    doctor->add_flag("--json", p.doctor.json, "Print JSON");
    return doctor;
}

CLI::App* add_syscalls(CLI::App& app, Parsed& p) {
    auto syscalls = app.add_subcommand("syscalls", "Print where each system call runs");
    auto json = syscalls->add_flag("--json", p.json, "Print JSON");
    syscalls->add_flag("--markdown", p.markdown, "Print docs/reference/syscalls.md")->excludes(json);
    return syscalls;
}

void add_node_choice(CLI::App& app, NodeChoice& where, std::string_view verb) {
    auto node = app.add_option("--node", where.node, fmt::format("{} this member's node (needs the cluster key)", verb))->type_name("NAME")
                    ->check([](const std::string& name) { return name.empty() ? "the name is empty" : ""; });
    app.add_flag("--all", where.all, fmt::format("{} the nodes of all members (needs the cluster key)", verb))->excludes(node);
    app.add_flag("--system", where.system, fmt::format("{} the system service that all users share", verb));
}

CLI::App* add_ps(CLI::App& app, Parsed& p) {
    auto ps = app.add_subcommand("ps", "Show the processes of running jobs, and where each is");
    ps->add_flag("--json", p.ps.json, "Print JSON");
    ps->add_flag("-l,--long", p.ps.wide, "Add the user, state, job, command line and protection of each process");
    auto guests = ps->add_flag("--guests")->description("Show who runs what on this machine's node instead");
    add_node_choice(*ps, p.guests_on, "With --guests: show");
    for (auto name : {"--node", "--all", "--system"}) ps->get_option(name)->needs(guests);
    return ps;
}

CLI::App* add_jobs(CLI::App& app, Parsed& p) {
    auto jobs = app.add_subcommand("jobs", "List your jobs, or show the summary of one");
    auto job = jobs->add_option("JOB", p.jobs.job, "Its id, its name, or the pid of `omxsup run`")
                   ->check([](const std::string& word) { return word.empty() ? "it is empty" : ""; });
    jobs->add_flag("-a,--all", p.jobs.all, "Also list the jobs that have ended")->excludes(job);
    jobs->add_flag("--json", p.jobs.json, "Print JSON");
    return jobs;
}

CLI::App* add_save(CLI::App& app, Parsed& p) {
    auto save = app.add_subcommand("save", "Write a job to a file, from which `omxsup restore` continues it");
    save->add_option("JOB", p.save.job, "Its id, its name, or the pid of its first process")->required();
    save->add_option("FILE", p.save.file, "An earlier save there is replaced, or renamed if another job may still need it")->required();
    save->add_flag("--exit", p.save.ends_job, "End the job when the file is on the disk");
    add_secrets_flag(*save, p.save.includes_secrets);
    return save;
}

CLI::App* add_restore(CLI::App& app, Parsed& p) {
    auto restore = app.add_subcommand("restore", "Continue a saved job, and end with its status");
    restore->footer("Whatever the job did after the save happens again.\n"
                    "It is placed as by `omxsup run`. A job that had --save-to goes on saving itself, to FILE.");
    restore->add_option("FILE", p.restore.file, "What `omxsup save` or `run --save-to` has written")->required();
    restore->add_flag("--truncate-outputs", p.restore.truncates_outputs, "Cut what the job has added to its outputs since the save, and keep that beside FILE");
    restore->add_option("--accept", p.restore.accepted, "Go on with this file as it is now, although it has changed; may be repeated")
        ->type_name("PATH")->allow_extra_args(false);
    auto info = restore->add_flag("--info", p.restore.is_info, "Only check the file and describe it");
    restore->add_flag("--json", p.restore.json, "With --info, print JSON")->needs(info);
    add_name_option(*restore, p.run.name);
    add_place_options(*restore, p);
    add_recover_option(*restore, p.run.rules.steering.recover);
    auto [save_to, save_every] = add_save_options(*restore, p.run.saves);
    restore->add_flag("--no-save", p.restore.stops_saving, "Do not go on saving")->excludes(save_to, save_every);
    add_grace_option(*restore, p.run.grace_s);
    add_richer_cpus_flag(*restore, p.run.allows_richer_cpus);
    add_insecure_flag(*restore, p);
    return restore;
}

CLI::App* add_cancel(CLI::App& app, Parsed& p) {
    auto cancel = app.add_subcommand("cancel", "End all processes of a job, by SIGTERM and then SIGKILL");
    cancel->add_option("JOB", p.cancel.jobs, "Its id, its name, or the pid of `omxsup run`")->required();
    cancel->add_option("--kill-after", p.cancel.kill_after_s, "Send SIGKILL so long after SIGTERM (10); 0: at once")
        ->check(CLI::Range(0, 86400))->type_name("SECONDS");
    return cancel;
}

CLI::App* add_nodes(CLI::App& app, Parsed& p) {
    auto nodes = app.add_subcommand("nodes", "Show the nodes of the cluster, and their load");
    auto json = nodes->add_flag("--json", p.cluster.json, "Print JSON");
    nodes->add_flag("--cpus", p.cluster.cpus, "Print only the number of usable CPUs, as for make -j")->excludes(json);
    add_richer_cpus_flag(*nodes, p.cluster.allows_richer_cpus);
    return nodes;
}

CLI::App* add_cluster(CLI::App& app, Parsed& p) {
    using Action = ClusterOptions::Action;
    auto& o = p.members;
    auto cluster = app.add_subcommand("cluster", "Make a cluster with keys, and add, stop or remove its machines");
    cluster->require_subcommand(0, 1);
    auto action = [&](const char* name, Action chosen, const char* what) {
        auto made = cluster->add_subcommand(name, what)->callback([&o, chosen] { o.action = chosen; });
        made->add_flag("--system", o.system, "For the system service that all users share (needs root)");
        return made;
    };
    auto init = action("init", Action::init, "Make the cluster key, admit this machine and start its node");
    init->add_option("--name", o.name, "Name to show (default: the host's)")->check(is_node_name);
    init->add_option("--listen", o.listen, "HOST[:PORT] of its node (default: all interfaces)")->type_name("ADDR");
    init->add_flag("--no-start", o.no_start, "Only make the keys");
    auto add = action("add", Action::add, "Over ssh: copy omxsup to machines, admit them and start their nodes");
    add->add_option("MACHINE", o.machines, "[USER@]HOST, as for ssh")->required();
    add->add_flag("--restart", o.restart, "Upgrade: replace running nodes with this omxsup, one at a time");
    add->add_flag("--force", o.force, "Admit a machine even if no guest of this one can run there");
    action("upgrade", Action::upgrade, "Over ssh: drain the nodes one by one, and restart them with this omxsup")
        ->add_option("MEMBER", o.machines, "Names or keys (default: all members)");
    auto start = action("start", Action::start, "Start nodes that have been stopped; other machines' over ssh");
    auto stop = action("stop", Action::stop, "Send the guests of nodes home, and stop those nodes");
    for (auto changes : {start, stop})
        changes->add_option("MEMBER", o.machines, "Names or keys (default: all members if the cluster key is here, else this machine)");
    auto logs = action("logs", Action::logs, "Show the log of a member's node");
    logs->add_option("MEMBER", o.machines, "Its name or key (default: this machine)")->expected(0, 1);
    logs->add_flag("-f,--follow", o.follow, "Go on showing lines as they are written");
    auto token = action("token", Action::token, "Print a line that admits one machine within an hour");
    token->add_option("--name", o.name, "Its name in policies (default: it chooses a free one)")->check(is_node_name)
        ->check([](const std::string& name) { return name.empty() ? "the name is empty" : ""; });
    for (auto admits : {add, token}) admits->add_flag("--submit-only", o.submit_only, "It may start jobs, but is never sent one");
    action("list", Action::list, "Show the members that this machine knows of")->add_flag("--json", o.json, "Print JSON");
    auto remove = action("remove", Action::remove, "Revoke a member's key; processes that are on it end");
    remove->add_option("MEMBER", o.machines, "Its name or key")->required()->expected(1);
    remove->add_flag("--drain", o.drain, "First send its guests away and, without --system, bring its own processes home");
    remove->add_flag("--force", o.force, "Do not ask before guests are ended");
    action("leave", Action::leave, "Stop this machine's node and delete its keys")
        ->add_flag("--force", o.force, "Even if the cluster key is here");
    auto destroy = action("destroy", Action::destroy, "Ask, and then stop all nodes and delete all members' keys");
    destroy->add_flag("--force", o.force, "Do not ask");
    for (auto stops : {stop, destroy})
        stops->add_flag("--end-guests", o.end_guests, "End guests that cannot leave, such as those of a sleeping home");
    cluster->footer("A MEMBER can also be given by the ssh alias with which it was added.");
    return cluster;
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
    auto place = migrate->add_option("PLACE", p.move.to, "home, balance, a node's name or address, or USER@HOST (by ssh)");
    migrate->add_option("--to,--on", p.move.to, "Another way to give PLACE")->type_name("PLACE")->excludes(place);
    add_insecure_flag(*migrate, p);
    add_richer_cpus_flag(*migrate, p.move.allows_richer_cpus);
    return migrate;
}

CLI::App* add_detach(CLI::App& app, Parsed& p) {
    auto detach = app.add_subcommand("detach", "Bring a process of a job home and let go of it");
    detach->add_option("PID", p.move.pid, "Its number, here")->required()->check(is_pid);
    return detach;
}

CLI::App* add_checkpoint(CLI::App& app, Parsed& p) {
    auto checkpoint = app.add_subcommand("checkpoint", "Take a checkpoint of a process now, from which it can survive its node");
    checkpoint->add_option("PID", p.checkpoint.pid, "Its number, here")->required()->check(is_pid);
    checkpoint->add_flag("--json", p.checkpoint.json, "For programs");
    return checkpoint;
}

CLI::App* add_lock(CLI::App& app, Parsed& p) {
    auto lock = app.add_subcommand("lock", "Keep a process, and those that it starts, from moving by themselves");
    lock->add_option("PID", p.move.pid, "Its number, here")->required()->check(is_pid);
    return lock;
}

CLI::App* add_unlock(CLI::App& app, Parsed& p) {
    auto unlock = app.add_subcommand("unlock", "Let a locked process move again");
    unlock->add_option("PID", p.move.pid, "Its number, here")->required()->check(is_pid);
    return unlock;
}

CLI::App* add_top(CLI::App& app, Parsed& p) {
    auto top = app.add_subcommand("top", "Watch and steer the cluster and your processes; ? shows the keys");
    top->add_flag("--once", p.top.once, "Print one view as text");
    auto json = top->add_flag("--json", p.top.json, "Print one view as JSON");
    top->add_option("--sort", p.top.sort, "Sort the processes")->check(CLI::IsMember({"pid", "cpu", "memory", "time", "place"}))->excludes(json);
    top->add_option("--filter", p.top.filter, "Show only processes with this in their command line, user or place")->type_name("TEXT")->excludes(json);
    return top;
}

CLI::App* add_mount(CLI::App& app, Parsed& p) {
    auto mount = app.add_subcommand("mount", "Show what all nodes export as DIRECTORY/NODE/EXPORT");
    mount->add_option("DIRECTORY", p.mount.directory, "An empty directory, which is made if it is missing")->required();
    auto stays = mount->add_flag("-f,--foreground", p.mount.foreground, "Stay in the foreground, and say why a node can't be reached");
    mount->add_flag("-u,--unmount", p.mount.unmount, "End the mount")->excludes(stays);
    return mount;
}

CLI::App* add_events(CLI::App& app, Parsed& p) {
    auto events = app.add_subcommand("events", "Show the latest moves of your processes, and their reasons");
    events->add_flag("-f,--follow", p.events.follow, "Go on showing them as they happen");
    events->add_flag("--json", p.events.json, "Print a line of JSON for each");
    return events;
}

CLI::App* add_ctl(CLI::App& app, Parsed& p) {
    constexpr std::pair<const char*, const char*> kVerbs[] = {
        {"status", "Show the switches, and whether guests may come"}, {"block", "Let no guest arrive"}, {"noblock", "Undo block and expel"},
        {"expel", "Block, send all guests away, and wait for that"}, {"bring", "Set lstay, bring this machine's processes home, and wait for that"},
        {"stay", "Let the balancer move no process away from here"}, {"nostay", "Undo stay"},
        {"lstay", "The same for this machine's own processes only"}, {"nolstay", "Undo lstay and bring"},
        {"quiet", "Tell other nodes no load, so that their balancers send nothing"}, {"noquiet", "Undo quiet"},
        {"reload", "Read the policy files again"}};
    auto ctl = app.add_subcommand("ctl", "Steer this machine's node, or other members'")->require_subcommand(0, 1);
    ctl->add_flag("--json", p.ctl.json, "Print the status as JSON");
    add_node_choice(*ctl, p.ctl.where, "Steer");
    for (auto [verb, what] : kVerbs) ctl->add_subcommand(verb, what)->fallthrough();
    return ctl;
}

CLI::App* add_policy(CLI::App& app, Parsed& p) {
    auto policy = app.add_subcommand("policy", "Check and show the policy files")->require_subcommand(0, 1);
    policy->add_subcommand("check", "Check the files in force, or FILE")->add_option("FILE", p.policy.subject, "Any policy file");
    auto show = policy->add_subcommand("show", "Show the settings in force, and where each is from");
    auto explain = policy->add_subcommand("explain", "Show the rules that apply to COMMAND")->prefix_command();
    explain->add_option("COMMAND", p.policy.subject, "A program, as you would run it")->required();
    for (auto prints : {show, explain}) prints->add_flag("--json", p.policy.json, "Print JSON");
    policy->add_subcommand("keys", "List all keys");
    return policy;
}

// Where COMMAND begins in `run`'s words: behind "--" or at the first word that is no option. CLI11 has prefix_command
// for this, but lets "--" through in some places only, so COMMAND is cut off before CLI11 sees it.
int find_command(const CLI::App& run, int argc, const char* const* argv) {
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
    auto value = parse_size(word.substr(name.size() + 1));
    if (value) *limit = *value;
    return value.has_value();
}

std::vector<std::string> items_of(const std::vector<std::string>& lists) {
    std::vector<std::string> items;
    for (auto& list : lists) {
        auto more = split_list(list);
        if (more.empty()) more.emplace_back();
        items.insert(items.end(), more.begin(), more.end());
    }
    return items;
}

// Slips that would otherwise be looked up as the name of a host.
std::string mistake_in_node(const std::string& node) {
    if (node.empty() || node.starts_with('-')) return "needs an address";
    if (!node.starts_with("unix:") && node.find_first_of(" \t\n") != std::string::npos)
        return fmt::format("has a blank in '{}': separate nodes by commas", node);
    return "";
}

std::string set_nodes(std::vector<std::string> nodes, std::string_view source, RunOptions& run) {
    for (auto& node : nodes)
        if (auto mistake = mistake_in_node(node); !mistake.empty()) return fmt::format("run: {} {}", source, mistake);
    if (nodes.size() > kMostNodes) return fmt::format("run: a job has {} nodes at most", kMostNodes);
    for (auto& node : nodes) node = address_of_place(node);
    run.node = nodes.front();
    run.more_nodes.assign(nodes.begin() + 1, nodes.end());
    return "";
}

std::string finish_place(const CLI::App& run, Parsed& p) {
    using Where = RunOptions::Where;
    if (p.local_node) {
        p.run.where = Where::local_node;
    } else if (run.count("--on") != 0) {
        p.run.where = Where::on;
    } else if (!p.home) {
        p.run.rules.nodes = items_of(p.run.rules.nodes);
        for (auto& node : p.run.rules.nodes)
            if (auto mistake = mistake_in_node(node); !mistake.empty()) return run.get_name() + ": --nodes " + mistake;
        for (auto& node : p.run.rules.nodes) node = node_name_for(node);
        bool asks_for_balancer = !p.run.rules.nodes.empty() || p.run.task_memory_bytes;
        const char* on = !asks_for_balancer ? std::getenv("OMXSUP_ON") : nullptr;
        p.nodes = split_list(on ? on : "");
        p.run.where_defaulted = p.nodes.empty();
        p.run.where = p.run.where_defaulted ? Where::home : Where::on;
    }
    return p.run.where == Where::on ? set_nodes(items_of(p.nodes), run.count("--on") ? "--on" : "$OMXSUP_ON", p.run) : "";
}

std::string finish_run(const CLI::App& run, Parsed& p) {
    if (auto mistake = finish_place(run, p); !mistake.empty()) return mistake;
    for (auto& word : items_of(p.limits))
        if (!set_limit(word, p.run.limits))
            return fmt::format("run: --limit {}: give deputies=N, files=N or queue-bytes=SIZE, as in queue-bytes=1G", word);
    if (run.count("--stats") != 0) p.run.stats = p.stats;
    if (run.count("--trace") != 0) p.run.trace = p.trace;
    p.run.logs_stays = p.run.prints_summary || p.run.timeline;
    return p.run.command.empty() ? "run: a COMMAND is missing" : "";
}

std::string finish_attach(Parsed& p) {
    using Where = RunOptions::Where;
    auto& job = p.attach.job;
    const char* on = std::getenv("OMXSUP_ON");
    bool is_default = job.node.empty() && !p.local_node && on;
    auto nodes = split_list(is_default ? on : job.node);
    if (nodes.size() > 1 && !is_default && !job.node.starts_with("unix:")) return "attach: --to takes one node";
    if (nodes.size() == 1 || (is_default && !nodes.empty())) job.node = nodes.front();
    job.node = address_of_place(job.node);
    job.where = p.local_node ? Where::local_node : job.node.empty() ? Where::home : Where::on;
    job.command = {"attach", std::to_string(p.attach.pid)};
    return "";
}

constexpr char kJobs[] = "Start and end jobs", kWatch[] = "See what runs where", kSteer[] = "Steer a process",
               kCluster[] = "Set up and run a cluster", kCheck[] = "Check and look up";

struct {
    std::string_view name;
    CLI::App* (*add)(CLI::App&, Parsed&);
    const char* group;
} constexpr kCommands[] = {
    {"run", add_run, kJobs},          {"attach", add_attach, kJobs},      {"jobs", add_jobs, kJobs},
    {"cancel", add_cancel, kJobs},    {"save", add_save, kJobs},          {"restore", add_restore, kJobs},
    {"top", add_top, kWatch},           {"ps", add_ps, kWatch},
    {"nodes", add_nodes, kWatch},     {"why", add_why, kWatch},           {"events", add_events, kWatch},
    {"migrate", add_migrate, kSteer}, {"lock", add_lock, kSteer},         {"unlock", add_unlock, kSteer},
    {"checkpoint", add_checkpoint, kSteer}, {"detach", add_detach, kSteer}, {"cluster", add_cluster, kCluster},
    {"node", add_node, kCluster},     {"ctl", add_ctl, kCluster},         {"mount", add_mount, kCluster},
    {"doctor", add_doctor, kCheck},   {"policy", add_policy, kCheck},     {"syscalls", add_syscalls, kCheck}};

constexpr char kIntroduction[] = R"(omxsup: run programs on several Linux machines as if they were one

Run a program on a machine that you reach by ssh:
    omxsup run --on you@there -- ./simulate
Make a cluster of this machine and two others:
    omxsup cluster init && omxsup cluster add you@there you@far
Spread a build over the cluster:
    omxsup run --wide --summary -- sh -c 'make -j$(nproc)'
)";

std::unexpected<Finished> wrong(std::string what, std::string_view command = {}) {
    for (char& c : what) c = c == '\n' ? ' ' : c;      // one line, whatever CLI11 has to say
    print_to_stderr("omxsup: {} (see omxsup {}{}--help)\n", printable(what), command, command.empty() ? "" : " ");
    return std::unexpected(Finished{kExitOurFailure});
}

std::expected<Invocation, Finished> finish(const CLI::App& chosen, Parsed& p) {
    auto& name = chosen.get_name();
    if (name == "run") {
        if (auto mistake = finish_run(chosen, p); !mistake.empty()) return wrong(mistake, name);
        return std::move(p.run);
    }
    if (name == "attach") {
        if (auto mistake = finish_attach(p); !mistake.empty()) return wrong(mistake, name);
        return std::move(p.attach);
    }
    if (name == "node") {
        std::ranges::copy(p.skew, p.node.test_skew);
        for (auto limit : {&p.node.max_memory, &p.node.job_memory}) *limit = std::min<uint64_t>(*limit, INT64_MAX);
        if (chosen.count("--listen") != 0 && p.node.listen.empty()) return wrong("node: --listen needs an address", name);
        p.node.listen = with_default_port(p.node.listen);
        p.node.join = items_of(p.node.join);
        for (auto& seed : p.node.join) seed = with_default_port(seed);
        for (auto option : chosen.get_options()) {
            if (option->count()) p.node.given.insert(option->get_single_name());
            for (auto& value : option->results())
                p.node.words.push_back(fmt::format("--{}={}", option->get_single_name(), value));
        }
        return std::move(p.node);
    }
    if (name == "nodes") return p.cluster;
    if (name == "jobs") return std::move(p.jobs);
    if (name == "save") return std::move(p.save);
    if (name == "restore") {
        if (auto mistake = finish_place(chosen, p); !mistake.empty()) return wrong(mistake, name);
        p.restore.job = std::move(p.run);
        return std::move(p.restore);
    }
    if (name == "cancel") return std::move(p.cancel);
    if (name == "top") return p.top;
    if (name == "mount") return p.mount;
    if (name == "events") return p.events;
    if (name == "checkpoint") return p.checkpoint;
    if (name == "lock" || name == "unlock") return LockOptions{p.move.pid, name};
    for (auto verb : chosen.get_subcommands()) p.ctl.verb = p.policy.verb = verb->get_name();
    if (name == "ctl") return std::move(p.ctl);
    if (name == "policy") return std::move(p.policy);
    if (name == "why") return p.why;
    if (name == "cluster") {
        if (chosen.get_subcommands().empty()) return wrong("cluster: say init, add, upgrade, start, stop, logs, token, list, remove, leave or destroy", name);
        if (p.members.action == ClusterOptions::Action::add) p.members.machines = items_of(p.members.machines);
        return std::move(p.members);
    }
    p.doctor.node = address_of_place(p.doctor.node);
    if (name == "doctor") return std::move(p.doctor);
    if (name == "ps" && chosen.count("--guests") != 0) return GuestsOptions{p.ps.json, p.guests_on};
    if (name == "ps") return p.ps;
    if (name == "migrate" && chosen.count("PLACE") + chosen.count("--to") == 0)
        return wrong("migrate: a PLACE is missing: home, balance or a node", name);
    p.move.detach = name == "detach";
    if (name == "migrate" || p.move.detach) return std::move(p.move);
    using Format = SyscallsOptions::Format;
    p.syscalls.format = p.json ? Format::json : p.markdown ? Format::markdown : Format::text;
    return p.syscalls;
}

bool is_command(std::string_view word) {
    return std::ranges::any_of(kCommands, [&](auto& command) { return command.name == word; });
}

std::string unknown_command(std::string_view word) {
    std::vector<std::string> names{"help", "version"};
    for (auto& command : kCommands) names.emplace_back(command.name);
    if (auto meant = closest_word(word, names); !meant.empty())
        return fmt::format("'{}' is not a command; did you mean '{}'?", word, meant);
    if (word.starts_with('-')) return fmt::format("a command must come before {0}, as in `omxsup run {0} ...`", word);
    return fmt::format("'{0}' is not a command; to start a program, use `omxsup run {0}`", word);
}

// CLI11 lists an unknown option with other words, or complains only of what follows from it.
std::string unknown_option(const CLI::App& command) {
    std::vector<std::string> names;
    for (auto option : command.get_options())
        if (!option->get_group().empty())
            for (auto& name : option->get_lnames()) names.push_back("--" + name);
    for (auto& word : command.remaining()) {
        if (!word.starts_with("--") || word == "--") continue;
        auto name = word.substr(0, word.find('='));
        auto meant = closest_word(name, names);
        return fmt::format("{} has no option {}{}", command.get_name(), name,
                           meant.empty() ? "" : fmt::format("; did you mean {}?", meant));
    }
    return "";
}

// `help [COMMAND]` and `version` are other spellings of the flags.
std::vector<const char*> words_of(int argc, char** argv) {
    std::string_view first = argc > 1 ? argv[1] : "", second = argc > 2 ? argv[2] : "";
    if (first == "version" || first == "-v") return {argv[0], "--version"};
    bool asks_for_help = first == "help" || first == "--help" || first == "-h";
    if (!asks_for_help) return {argv, argv + argc};
    bool names_command = first == "help" ? !second.empty() && !second.starts_with('-') && second != "help" : is_command(second);
    return names_command ? std::vector<const char*>{argv[0], argv[2], "--help"} : std::vector<const char*>{argv[0], "--help"};
}

}  // namespace

std::vector<std::string> words_that_may_follow(std::span<char*> typed) {
    CLI::App app;
    Parsed p;
    for (auto& command : kCommands) command.add(app, p);
    const CLI::App* at = &app;
    const CLI::Option* wants_value = nullptr;
    size_t operands = 0;
    for (std::string word : typed) {
        auto named = at->get_subcommands([&](const CLI::App* each) { return each->get_name() == word; });
        if (std::exchange(wants_value, nullptr)) continue;
        if (!named.empty()) at = named.front();
        else if (!word.starts_with('-')) operands++;
        else if (auto option = at->get_option_no_throw(word); option && option->get_items_expected_min() > 0) wants_value = option;
    }
    bool runs = at->get_name() == "run" || at->get_name() == "explain";
    if (runs && operands) return {":file"};
    if (wants_value && wants_value->check_lname("node")) return {":member"};
    if (wants_value) return {wants_value->check_lname("on") || wants_value->check_lname("nodes") ? ":place" : ":file"};
    std::vector<std::string> words;
    for (auto command : at->get_subcommands({})) words.push_back(command->get_name());
    for (auto option : at->get_options())
        for (auto& name : option->get_lnames())
            if (!option->get_group().empty()) words.push_back("--" + name);
    if (runs) words.emplace_back(":command");
    else if (at->get_name() == "save" && !operands) words.emplace_back(":running-job");
    else if (at->get_option_no_throw("FILE")) words.emplace_back(":file");
    else if (at->get_option_no_throw("JOB")) words.emplace_back(at->get_name() == "cancel" ? ":running-job" : ":job");
    else if (at->get_option_no_throw("MEMBER")) words.emplace_back(":member");
    else if (at->get_option_no_throw("PID") && !operands) words.emplace_back(":pid");
    else if (at->get_option_no_throw("PLACE")) words.insert(words.end(), {"home", "balance", ":place"});
    return words;
}

std::expected<CommandLine, Finished> parse_command_line(int argc, char** argv) {
    auto words = words_of(argc, argv);
    if (words.size() < 2) return wrong("a command is missing, such as run, jobs or cluster");
    std::string_view first = words[1];
    bool one = is_command(first);
    if (!one && first != "--help" && first != "--version" && first != "-V") return wrong(unknown_command(first));
    CLI::App app(kIntroduction, "omxsup");
    app.formatter(std::make_shared<HelpFormatter>());
    app.set_version_flag("-V,--version", version_line());
    app.require_subcommand(1);
    Parsed p;
    // To describe every command is a good part of what a short one takes.
    for (auto& command : kCommands)
        if (!one || command.name == first) command.add(app, p)->group(command.group);
    if (!one) app.footer("`omxsup help COMMAND` lists the options of a command.");
    int ours = static_cast<int>(words.size());
    if (first == "run") {
        ours = find_command(*app.get_subcommand("run"), ours, words.data());
        auto command = words.begin() + ours;
        if (command != words.end() && std::string_view(*command) == "--") ++command;
        p.run.command.assign(command, words.end());
    }
    try {
        app.parse(ours, words.data());
    } catch (const CLI::Success& asked) {              // --help, --version
        return std::unexpected(Finished{app.exit(asked)});
    } catch (const CLI::ParseError& mistake) {
        auto unknown = one ? unknown_option(*app.get_subcommand(std::string(first))) : "";
        return wrong(unknown.empty() ? mistake.what() : unknown, one ? first : "");
    }
    auto invocation = finish(*app.get_subcommands().at(0), p);
    if (!invocation) return std::unexpected(invocation.error());
    return CommandLine{std::move(*invocation), p.insecure};
}

}  // namespace omx
