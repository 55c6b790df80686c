#include "supervisor/cli/main/cli.h"
#include "protocol/base/stderr.h"
#include "protocol/base/text.h"
#include "protocol/base/words.h"
#include "supervisor/cli/main/help_formatter.h"
#include "supervisor/cli/run/member_address.h"
#include "supervisor/base/options/version.h"
#include <CLI/CLI.hpp>
#include <algorithm>
#include <cmath>
#include <cstdlib>
#include <deque>
#include <fmt/core.h>

namespace omx {
namespace {

struct Parsed {
    template <class Options> Options& add() { return std::get<Options>(invocations.emplace_back(Options())); }
    template <class Options> Options& chosen() { return std::get<Options>(invocations.back()); }

    std::deque<Invocation> invocations;  // One for each command that is described. Only a single one is ever run.
    RunOptions run;                      // of `run` and `restore`
    std::vector<std::string> nodes;      // each may be a list
    bool insecure = false, local_node = false, home = false;
    std::string stats, trace;            // empty: stderr
    std::vector<std::string> limits;     // NAME=N
    std::vector<int64_t> skew;           // of CLOCK_REALTIME, CLOCK_MONOTONIC
};

// What is wrong with it; CLI11's own words would name the biggest number that there is.
std::string is_pid(const std::string& text) {
    return parse_number<pid_t>(text) > 0 ? "" : fmt::format("'{}' is not the number of a process", text);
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

struct TimeRange {
    unsigned least_s = 0, most_days = 1;
    std::optional<double> bare_unit = 1;
};

CLI::Option* add_time_option(CLI::App& app, const char* name, auto& seconds, const char* what, TimeRange range = {}) {
    auto to_seconds = [range](std::string& text) -> std::string {
        auto time = parse_time(text, range.bare_unit);
        if (!time || *time < range.least_s || *time > range.most_days * 86400.0)
            return fmt::format("'{}' is not a time between {}s and {}d{}, such as 90s, 30m or 1.5h", text, range.least_s,
                               range.most_days, range.bare_unit ? "" : " with its unit");
        text = std::to_string(*time > 0 ? std::max(std::lround(*time), 1L) : 0);      // 0 has a meaning of its own
        return "";
    };
    return app.add_option(name, seconds, what)->transform(CLI::Validator(to_seconds, ""))->type_name("TIME");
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
    add_time_option(app, "--patience", seconds, "", {.least_s = 1})->group("");                        // likewise
}

void add_recover_option(CLI::App& app, RecoverMode& mode) {
    app.add_option_function<std::string>("--recover", [&mode](const std::string& word) { mode = recover_mode_named(word); },
                                         "Survive a node's death by checkpoints: auto (if balanced), always, repeat or off (otherwise)")
        ->transform(CLI::IsMember({"auto", "always", "repeat", "off"}, CLI::ignore_case).description(""))->type_name("MODE");
}

void add_lost_option(CLI::App& app, std::optional<WhenLost>& rule) {
    app.add_option_function<std::string>("--lost", [&rule](const std::string& word) { rule = when_lost_named(word); },
                                         "If a process is lost: cancel (end the job with 125), exit or kill (only it ends), or job (kill all)")
        ->transform(CLI::IsMember({"cancel", "exit", "kill", "job"}, CLI::ignore_case).description(""))->type_name("RULE");
}

void add_grace_option(CLI::App& app, unsigned& seconds) {
    add_time_option(app, "--grace", seconds, "Try for so long to reconnect a broken link (60s); 0: not at all");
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

void add_secrets_flag(CLI::App& app, bool& includes) {
    app.add_flag("--save-secrets", includes, "Also write locked or non-dumpable memory to the file");
}

// Returns --save-to and --save-every.
std::array<CLI::Option*, 2> add_save_options(CLI::App& app, SaveSchedule& saves) {
    auto to = app.add_option("--save-to", saves.file, "Save the job there when it is told to end, as at a shutdown")
                  ->check([](const std::string& file) { return file.empty() ? "give the name of a file" : ""; })->type_name("FILE");
    // Batch systems read a bare number as minutes and `sleep` as seconds, so the unit is needed.
    auto every = add_time_option(app, "--save-every", saves.every_s, "Also save it so often, such as 30m",
                                 {.least_s = 1, .most_days = 365, .bare_unit = std::nullopt});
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

void add_run(CLI::App* run, Parsed& p) {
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
    add_lost_option(*run, p.run.when_lost);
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
}

void add_attach(CLI::App* attach, Parsed& p) {
    auto& o = p.add<AttachOptions>();
    attach->footer(
        "It runs there until it ends or is brought home (migrate, detach). ^C brings it home and lets go of it.\n"
        "Without --to and --local-node: the node named by $OMXSUP_ON if that is set, else wherever the balancer likes.");
    attach->add_option("PID", o.pid, "Its number")->required()->check(is_pid);
    auto to = attach->add_option("--to,--on", o.job.node, "Node to run on: USER@HOST or ssh://HOST (by ssh), HOST[:PORT], unix:PATH")
                  ->type_name("ADDR");
    attach->add_flag("--local-node", p.local_node, "Run on a node started on this machine for this job only")
        ->excludes(to);
    add_name_option(*attach, o.job.name);
    attach->add_flag("--family", o.family, "And all its descendants");
    add_recover_option(*attach, o.job.rules.steering.recover);
    add_lost_option(*attach, o.job.when_lost);
    add_grace_option(*attach, o.job.grace_s);
    add_insecure_flag(*attach, p);
    add_richer_cpus_flag(*attach, o.job.allows_richer_cpus);
    add_link_option(*attach, o.job.link);
    add_lanes_option(*attach, o.job.lanes);
    add_patience_option(*attach, o.job.patience_s);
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

void add_node(CLI::App* node, Parsed& p) {
    auto& o = p.add<NodeOptions>();
    node->footer("The port is 7117 unless you name one. A node with --listen alone is in no cluster until another joins it.\n"
                 "$OMXSUP_DAEMON names its local socket, where one user runs several nodes on a machine.");
    node->add_option("--listen", o.listen, "HOST[:PORT] or unix:PATH (default: all interfaces with a key or --insecure, else loopback)")
        ->type_name("ADDR");
    node->add_option("--join", o.join, "Join the cluster that these nodes are in")
        ->allow_extra_args(false)->type_name("ADDR[,ADDR...]");
    node->add_option("--export", o.exports, "Offer this directory to `omxsup mount`; :ro and :allow=USER@HOST,... may follow")
        ->allow_extra_args(false)->type_name("NAME=PATH");
    auto token = node->add_option("--token", o.token, "Be admitted by this line from `omxsup cluster token`")->type_name("TOKEN");
    node->add_flag("--discover", o.discover, "Find the cluster on the local network by multicast");
    node->add_option("--cpus", o.cpus, "Lend only these CPUs, as in 0-3,8")->type_name("LIST");
    node->add_option("--name", o.name, "Name to show (default: the host's)")->check(is_node_name);
    node->add_flag("--low-latency", o.low_latency, "Keep the CPUs out of deep sleep (needs /dev/cpu_dma_latency)");
    auto system = node->add_flag("--system", o.system, "Be the system service that all users share (needs root)");
    node->add_flag("--insecure", o.insecure, "Serve whoever connects, without encryption")->excludes(token)->excludes(system);
    node->add_flag("--all-cpus", o.all_cpus, "Show guests real CPU numbers, even those that their home lacks");
    node->add_option("--max-jobs", o.max_jobs, fmt::format("Refuse jobs beyond so many at once ({})", o.max_jobs))
        ->check(CLI::Range(1, 1'000'000).description(""))->type_name("N");
    node->add_option("--max-jobs-per-user", o.max_jobs_per_user, "The same for each user with a key (--system: half of that)")
        ->check(CLI::Range(1, 1'000'000).description(""))->type_name("N");
    node->add_option("--metrics", o.metrics, "Serve Prometheus metrics at HOST:PORT")->type_name("ADDR");
    node->add_flag("--log", o.writes_log, "Write the log that `omxsup cluster logs` shows");
    add_time_option(*node, "--orphan-seconds", o.orphan_seconds, "Keep the guests of a silent home for so long (1d)", {.most_days = 30});
    add_guest_limits(*node, o);
    add_size_option(*node, "--cache-bytes", o.cache_bytes, "File contents kept for later guests");
    add_size_option(*node, "--piece-bytes", o.piece_bytes, "Pieces of big files kept for other processes and nodes (default: a quarter of the memory)");
    add_size_option(*node, "--lazy-above", o.lazy_above, "Mapped files bigger than that are fetched as they are touched");
    add_size_option(*node, "--lazy-bytes", o.lazy_bytes, "Of those a job keeps so much here (default: until memory gets short)");
    node->add_option("--without", o.without)->delimiter(',')->check(CLI::IsMember(kForegone))->group("");
    node->add_option("--test-skew", p.skew)->delimiter(',')->expected(1, 2)->group("");      // likewise
    node->add_flag("--ignore-cpu", o.ignore_cpu)->group("");      // tests only
    node->add_option("--test-cpu", o.test_cpu)->group("");
    add_link_option(*node, o.link);
    add_lanes_option(*node, o.lanes);
    add_patience_option(*node, o.patience_s);
}

void add_doctor(CLI::App* doctor, Parsed& p) {
    auto& o = p.add<DoctorOptions>();
    doctor->add_option("NODE", o.node, "A node to try: USER@HOST or ssh://HOST (by ssh), HOST[:PORT], unix:PATH");
    doctor->add_flag("--json", o.json, "Print JSON");
}

void add_syscalls(CLI::App* syscalls, Parsed& p) {
    auto& o = p.add<SyscallsOptions>();
    auto json = syscalls->add_flag("--json", o.json, "Print JSON");
    syscalls->add_flag("--markdown", o.markdown, "Print Markdown")->excludes(json);
}

void add_node_choice(CLI::App& app, NodeChoice& where, std::string_view verb) {
    auto node = app.add_option("--node", where.node, fmt::format("{} this member's node (needs the cluster key)", verb))->type_name("NAME")
                    ->check([](const std::string& name) { return name.empty() ? "the name is empty" : ""; });
    app.add_flag("--all", where.all, fmt::format("{} the nodes of all members (needs the cluster key)", verb))->excludes(node);
    app.add_flag("--system", where.system, fmt::format("{} the system service that all users share", verb));
}

void add_ps(CLI::App* ps, Parsed& p) {
    auto& o = p.add<PsOptions>();
    ps->add_flag("--json", o.json, "Print JSON");
    ps->add_flag("-l,--long", o.wide, "Add the user, state, job, command line and protection of each process");
    auto guests = ps->add_flag("--guests", o.lists_guests, "Show who runs what on this machine's node instead");
    add_node_choice(*ps, o.where, "With --guests: show");
    for (auto name : {"--node", "--all", "--system"}) ps->get_option(name)->needs(guests);
}

void add_jobs(CLI::App* jobs, Parsed& p) {
    auto& o = p.add<JobsOptions>();
    auto job = jobs->add_option("JOB", o.job, "Its id, its name, or the pid of `omxsup run`")
                   ->check([](const std::string& word) { return word.empty() ? "it is empty" : ""; });
    jobs->add_flag("-a,--all", o.all, "Also list the jobs that have ended")->excludes(job);
    jobs->add_flag("--json", o.json, "Print JSON");
}

void add_save(CLI::App* save, Parsed& p) {
    auto& o = p.add<SaveOptions>();
    save->add_option("JOB", o.job, "Its id, its name, or the pid of its first process")->required();
    save->add_option("FILE", o.file, "An earlier save there is replaced, or renamed if another job may still need it")->required();
    save->add_flag("--exit", o.ends_job, "End the job when the file is on the disk");
    add_secrets_flag(*save, o.includes_secrets);
}

void add_restore(CLI::App* restore, Parsed& p) {
    auto& o = p.add<RestoreOptions>();
    restore->footer("Whatever the job did after the save happens again.\n"
                    "It is placed as by `omxsup run`. A job that had --save-to goes on saving itself, to FILE.");
    restore->add_option("FILE", o.file, "What `omxsup save` or `run --save-to` has written")->required();
    restore->add_flag("--truncate-outputs", o.truncates_outputs, "Cut what the job has added to its outputs since the save, and keep that beside FILE");
    restore->add_option("--accept", o.accepted, "Go on with this file as it is now, although it has changed; may be repeated")
        ->type_name("PATH")->allow_extra_args(false);
    auto info = restore->add_flag("--info", o.is_info, "Only check the file and describe it");
    restore->add_flag("--json", o.json, "With --info, print JSON")->needs(info);
    add_name_option(*restore, p.run.name);
    add_place_options(*restore, p);
    add_recover_option(*restore, p.run.rules.steering.recover);
    add_lost_option(*restore, p.run.when_lost);
    auto [save_to, save_every] = add_save_options(*restore, p.run.saves);
    restore->add_flag("--no-save", o.stops_saving, "Do not go on saving")->excludes(save_to, save_every);
    add_grace_option(*restore, p.run.grace_s);
    add_richer_cpus_flag(*restore, p.run.allows_richer_cpus);
    add_insecure_flag(*restore, p);
}

void add_cancel(CLI::App* cancel, Parsed& p) {
    auto& o = p.add<CancelOptions>();
    cancel->add_option("JOB", o.jobs, "Its id, its name, or the pid of `omxsup run`")->required();
    add_time_option(*cancel, "--kill-after", o.kill_after_s, "Send SIGKILL so long after SIGTERM (10s); 0: at once");
}

void add_give_up(CLI::App* give_up, Parsed& p) {
    auto& o = p.add<GiveUpOptions>();
    give_up->footer("All your jobs on this machine treat the node as dead. Protected processes continue from their\n"
                    "checkpoints, and exposed ones are lost; `omxsup ps --long` shows which are which.");
    give_up->add_option("NODE", o.node, "Its name, as `omxsup ps` shows it, or its address")->required();
    give_up->add_flag("--force", o.is_forced, "Give it up even if it still answers");
}

void add_nodes(CLI::App* nodes, Parsed& p) {
    auto& o = p.add<NodesOptions>();
    auto json = nodes->add_flag("--json", o.json, "Print JSON");
    nodes->add_flag("--cpus", o.cpus, "Print only the number of usable CPUs, as for make -j")->excludes(json);
    add_richer_cpus_flag(*nodes, o.allows_richer_cpus);
}

void add_cluster(CLI::App* cluster, Parsed& p) {
    auto& o = p.add<ClusterOptions>();
    using Action = ClusterOptions::Action;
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
    remove->add_flag("--force", o.force, "Do not ask before guests are ended; needed without a terminal");
    auto leave = action("leave", Action::leave, "Bring your processes home, stop this machine's node and delete its keys");
    leave->add_flag("--force", o.force, "Even if the cluster key is here");
    auto destroy = action("destroy", Action::destroy, "Ask, and then stop all nodes and delete all members' keys");
    destroy->add_flag("--force", o.force, "Do not ask");
    for (auto stops : {stop, leave, destroy})
        stops->add_flag("--end-guests", o.end_guests, "End guests that cannot leave, such as those of a sleeping home");
    cluster->footer("A MEMBER can also be given by the ssh alias with which it was added.");
}

void add_why(CLI::App* why, Parsed& p) {
    auto& o = p.add<WhyOptions>();
    why->add_option("PID", o.pid, "Its number, here")->required()->check(is_pid);
    why->add_flag("--json", o.json, "Print JSON");
}

void add_migrate(CLI::App* migrate, Parsed& p) {
    auto& o = p.add<MoveOptions>();
    migrate->add_option("PID", o.pid, "Its number, here")->required()->check(is_pid);
    auto place = migrate->add_option("PLACE", o.to, "home, balance, a node's name or address, or USER@HOST (by ssh)");
    migrate->add_option("--to,--on", o.to, "Another way to give PLACE")->type_name("PLACE")->excludes(place);
    add_insecure_flag(*migrate, p);
    add_richer_cpus_flag(*migrate, o.allows_richer_cpus);
}

void add_detach(CLI::App* detach, Parsed& p) {
    auto& o = p.add<MoveOptions>();
    detach->add_option("PID", o.pid, "Its number, here")->required()->check(is_pid);
    o.detach = true;
}

void add_checkpoint(CLI::App* checkpoint, Parsed& p) {
    auto& o = p.add<CheckpointOptions>();
    checkpoint->add_option("PID", o.pid, "Its number, here")->required()->check(is_pid);
    checkpoint->add_flag("--json", o.json, "For programs");
}

void add_lock(CLI::App* lock, Parsed& p) {
    auto& o = p.add<LockOptions>();
    lock->add_option("PID", o.pid, "Its number, here")->required()->check(is_pid);
    o.verb = lock->get_name();
}

void add_top(CLI::App* top, Parsed& p) {
    auto& o = p.add<TopOptions>();
    top->add_flag("--once", o.once, "Print one view as text");
    auto json = top->add_flag("--json", o.json, "Print one view as JSON");
    top->add_option("--sort", o.sort, "Sort the processes")->check(CLI::IsMember({"pid", "cpu", "memory", "time", "place"}))->excludes(json);
    top->add_option("--filter", o.filter, "Show only processes with this in their command line, user or place")->type_name("TEXT")->excludes(json);
}

void add_mount(CLI::App* mount, Parsed& p) {
    auto& o = p.add<MountOptions>();
    mount->add_option("DIRECTORY", o.directory, "An empty directory, which is made if it is missing")->required();
    auto stays = mount->add_flag("-f,--foreground", o.foreground, "Stay in the foreground, and say why a node can't be reached");
    mount->add_flag("-u,--unmount", o.unmount, "End the mount")->excludes(stays);
}

void add_events(CLI::App* events, Parsed& p) {
    auto& o = p.add<EventsOptions>();
    events->add_flag("-f,--follow", o.follow, "Go on showing them as they happen");
    events->add_flag("--json", o.json, "Print a line of JSON for each");
}

void add_ctl(CLI::App* ctl, Parsed& p) {
    auto& o = p.add<CtlOptions>();
    constexpr std::pair<const char*, const char*> kVerbs[] = {
        {"status", "Show the switches, and whether guests may come"}, {"block", "Let no guest arrive"}, {"noblock", "Undo block and expel"},
        {"expel", "Block, send all guests away, and wait for that"}, {"bring", "Set lstay, bring this machine's processes home, and wait for that"},
        {"stay", "Let the balancer move no process away from here"}, {"nostay", "Undo stay"},
        {"lstay", "The same for this machine's own processes only"}, {"nolstay", "Undo lstay and bring"},
        {"quiet", "Tell other nodes no load, so that their balancers send nothing"}, {"noquiet", "Undo quiet"},
        {"reload", "Read the policy files again"}};
    ctl->require_subcommand(0, 1);
    ctl->add_flag("--json", o.json, "Print the status as JSON");
    add_node_choice(*ctl, o.where, "Steer");
    for (auto [verb, what] : kVerbs) ctl->add_subcommand(verb, what)->fallthrough();
}

void add_policy(CLI::App* policy, Parsed& p) {
    auto& o = p.add<PolicyOptions>();
    policy->require_subcommand(0, 1);
    policy->add_subcommand("check", "Check the files in force, or FILE")->add_option("FILE", o.subject, "Any policy file");
    auto show = policy->add_subcommand("show", "Show the settings in force, and where each is from");
    auto explain = policy->add_subcommand("explain", "Show the rules that apply to COMMAND")->prefix_command();
    explain->add_option("COMMAND", o.subject, "A program, as you would run it")->required();
    for (auto prints : {show, explain}) prints->add_flag("--json", o.json, "Print JSON");
    policy->add_subcommand("keys", "List all keys");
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
    std::vector<std::string> addresses;
    for (auto& node : nodes) {
        auto address = checked_address_of(node);
        if (address) addresses.push_back(*address);
        else if (addresses.empty() && &node == &nodes.back()) return address.error().what;
        else print_to_stderr("omxsup: {} (the job goes on without that node)\n", address.error().what);
    }
    run.node = addresses.front();
    run.more_nodes.assign(addresses.begin() + 1, addresses.end());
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
        for (auto& node : p.run.rules.nodes) warn_if_misspelt(node);
        for (auto& node : p.run.rules.nodes) warn_if_stopped(node);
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
    p.add<RunOptions>() = p.run;
    return p.run.command.empty() ? "run: a COMMAND is missing" : "";
}

std::string finish_attach(const CLI::App&, Parsed& p) {
    using Where = RunOptions::Where;
    auto& [pid, family, job] = p.chosen<AttachOptions>();
    const char* on = std::getenv("OMXSUP_ON");
    bool is_default = job.node.empty() && !p.local_node && on;
    auto nodes = split_list(is_default ? on : job.node);
    if (nodes.size() > 1 && !is_default && !job.node.starts_with("unix:")) return "attach: --to takes one node";
    if (nodes.size() == 1 || (is_default && !nodes.empty())) job.node = nodes.front();
    auto address = checked_address_of(job.node);
    if (!address) return address.error().what;
    job.node = *address;
    job.where = p.local_node ? Where::local_node : job.node.empty() ? Where::home : Where::on;
    job.command = {"attach", std::to_string(pid)};
    return "";
}

std::string finish_restore(const CLI::App& restore, Parsed& p) {
    auto mistake = finish_place(restore, p);
    p.chosen<RestoreOptions>().job = p.run;
    return mistake;
}

std::string finish_node(const CLI::App& node, Parsed& p) {
    auto& o = p.chosen<NodeOptions>();
    std::ranges::copy(p.skew, o.test_skew);
    for (auto limit : {&o.max_memory, &o.job_memory}) *limit = std::min<uint64_t>(*limit, INT64_MAX);
    if (node.count("--listen") != 0 && o.listen.empty()) return "node: --listen needs an address";
    o.listen = with_default_port(o.listen);
    o.join = items_of(o.join);
    for (auto& seed : o.join) seed = with_default_port(seed);
    for (auto option : node.get_options()) {
        if (option->count()) o.given.insert(option->get_single_name());
        for (auto& value : option->results()) o.words.push_back(fmt::format("--{}={}", option->get_single_name(), value));
    }
    return "";
}

template <class Options>
std::string finish_verb(const CLI::App& command, Parsed& p) {
    for (auto verb : command.get_subcommands()) p.chosen<Options>().verb = verb->get_name();
    return "";
}

std::string finish_cluster(const CLI::App& cluster, Parsed& p) {
    if (auto& o = p.chosen<ClusterOptions>(); o.action == ClusterOptions::Action::add) o.machines = items_of(o.machines);
    if (!cluster.get_subcommands().empty()) return "";
    return "cluster: say init, add, upgrade, start, stop, logs, token, list, remove, leave or destroy";
}

std::string finish_doctor(const CLI::App&, Parsed& p) {
    auto& node = p.chosen<DoctorOptions>().node;
    warn_if_misspelt(node);
    node = address_of_place(node);
    return "";
}

std::string finish_migrate(const CLI::App& migrate, Parsed&) {
    return migrate.count("PLACE") + migrate.count("--to") == 0 ? "migrate: a PLACE is missing: home, balance or a node" : "";
}

constexpr char kJobs[] = "Start and end jobs", kWatch[] = "See what runs where", kSteer[] = "Steer a process",
               kCluster[] = "Set up and run a cluster", kCheck[] = "Check and look up";

struct Subcommand {
    const char *name, *group, *description;
    void (*add_options)(CLI::App*, Parsed&);
    // Completes the options after the parse, and returns what is wrong with them.
    std::string (*finish)(const CLI::App&, Parsed&) = nullptr;

    // The group comes last, or the command's own subcommands would inherit it.
    void add_to(CLI::App& app, Parsed& p) const {
        auto command = app.add_subcommand(name, description);
        add_options(command, p);
        command->group(group);
    }
};
constexpr Subcommand kCommands[] = {
    {"run", kJobs, "Run COMMAND in the cluster, or where you say", add_run, finish_run},
    {"attach", kJobs, "Take on a process that runs already, and move it to another node", add_attach, finish_attach},
    {"jobs", kJobs, "List your jobs, or show the summary of one", add_jobs},
    {"cancel", kJobs, "End all processes of a job, by SIGTERM and then SIGKILL", add_cancel},
    {"save", kJobs, "Write a job to a file, from which `omxsup restore` continues it", add_save},
    {"restore", kJobs, "Continue a saved job, and end with its status", add_restore, finish_restore},
    {"top", kWatch, "Watch and steer the cluster and your processes; ? shows the keys", add_top},
    {"ps", kWatch, "Show the processes of running jobs, and where each is", add_ps},
    {"nodes", kWatch, "Show the nodes of the cluster, and their load", add_nodes},
    {"why", kWatch, "Explain why a process is where it is", add_why},
    {"events", kWatch, "Show the latest moves of your processes, and their reasons", add_events},
    {"migrate", kSteer, "Move a process home or to a node, or hand it to the balancer", add_migrate, finish_migrate},
    {"lock", kSteer, "Keep a process, and those that it starts, from moving by themselves", add_lock},
    {"unlock", kSteer, "Let a locked process move again", add_lock},
    {"checkpoint", kSteer, "Take a checkpoint of a process now, from which it can survive its node", add_checkpoint},
    {"give-up", kSteer, "Stop waiting for a node that does not answer", add_give_up},
    {"detach", kSteer, "Bring a process of a job home and let go of it", add_detach},
    {"cluster", kCluster, "Make a cluster with keys, and add, stop or remove its machines", add_cluster, finish_cluster},
    {"node", kCluster, "Take in programs from other machines, and balance this one's jobs", add_node, finish_node},
    {"ctl", kCluster, "Steer this machine's node, or other members'", add_ctl, finish_verb<CtlOptions>},
    {"mount", kCluster, "Show what all nodes export as DIRECTORY/NODE/EXPORT", add_mount},
    {"doctor", kCheck, "Try out what this kernel, and that node, offer", add_doctor, finish_doctor},
    {"policy", kCheck, "Check and show the policy files", add_policy, finish_verb<PolicyOptions>},
    {"syscalls", kCheck, "Print where each system call runs", add_syscalls},
};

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

// `help [COMMAND [VERB]]` and `version` are other spellings of the flags.
std::vector<const char*> words_of(int argc, char** argv) {
    std::string_view first = argc > 1 ? argv[1] : "", second = argc > 2 ? argv[2] : "";
    if (first == "version" || first == "-v") return {argv[0], "--version"};
    bool asks_for_help = first == "help" || first == "--help" || first == "-h";
    if (!asks_for_help) return {argv, argv + argc};
    bool names_command = first == "help" ? !second.empty() && !second.starts_with('-') && second != "help" : is_command(second);
    bool has_verbs = second == "cluster" || second == "ctl" || second == "policy";
    if (has_verbs && argc > 3 && argv[3][0] != '-') return {argv[0], argv[2], argv[3], "--help"};
    return names_command ? std::vector<const char*>{argv[0], argv[2], "--help"} : std::vector<const char*>{argv[0], "--help"};
}

}  // namespace

std::vector<std::string> words_that_may_follow(std::span<char*> typed) {
    CLI::App app;
    Parsed p;
    for (auto& command : kCommands) command.add_to(app, p);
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
    else if (at->get_name() == "give-up" && !operands) words.emplace_back(":used-node");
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
        if (!one || command.name == first) command.add_to(app, p);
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
    if (!one) return wrong(unknown_command(first));
    auto finish = std::ranges::find(kCommands, first, &Subcommand::name)->finish;
    if (auto mistake = finish ? finish(*app.get_subcommands().at(0), p) : ""; !mistake.empty()) return wrong(mistake, first);
    return CommandLine{std::move(p.invocations.back()), p.insecure};
}

}  // namespace omx
