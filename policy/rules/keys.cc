#include "policy/rules/keys.h"

#include <fmt/format.h>

#include <algorithm>

namespace omx {
namespace {

using enum PolicyTable;
using enum ValueKind;

constexpr uint64_t kLeastMemory = 16 << 20, kMostJobs = 1'000'000, kMostTasks = 4'000'000,
                   kMostOrphanSeconds = 30UL * 86400;

constexpr PolicyKey kKeys[] = {
    {top, "version", count, "1", "The version of this format.", 1, 1},
    {top, "movers", groups, R"(["render", "4000"])",
     "Members of these groups may also see, lock and move your processes."},
    {top, "allow-richer-cpus", flag, "true",
     "All jobs may use nodes whose CPU has more features, as with --allow-richer-cpus."},
    {top, "recover", choice, R"("always")", "How processes survive the death of their node, as with --recover.", 0, 0,
     "auto, repeat, always, off"},
    {top, "checkpoint-directory", text, R"("/scratch")", "Checkpoints take room on this directory's disk (/var/tmp)."},
    {top, "job-history", flag, "false", "Whether ended jobs are recorded for `omxsup jobs --all` (true)."},

    {program, "match", list, R"(["python3*", "/opt/sim/*"])",
     "The programs that the rule is for, by name or path. The default is all."},
    {program, "leave", flag, "false", "Whether they may leave home."},
    {program, "nodes", list, R"(["lab*"])", "They may use only these nodes, by name or address."},
    {program, "deny-nodes", list, R"(["laptop"])", "They may not use these nodes."},
    {program, "prefer-nodes", list, R"(["big*"])", "The balancer takes one of these nodes if that is a gain at all."},
    {program, "bound", choice, R"("cpu")", "The balancer takes them as CPU-bound or I/O-bound, whatever it measures.",
     0, 0, "cpu, io"},
    {program, "memory", size, R"("2G")", "Each of their processes needs so much memory, which is kept free for it.",
     1 << 20},
    {program, "wide", flag, "true", "Whether they and their descendants see the cluster's CPUs, as with --wide."},
    {program, "sizes-pool", flag, "true", "Whether they count the cluster's CPUs under --wide, as nproc does."},
    {program, "max-processes-away", count, "16", "At most so many of them are away at once.", 0, kMostTasks},
    {program, "max-memory-away", size, R"("64G")", "Those that are away have at most so much memory together."},
    {program, "lost", choice, R"("kill")",
     "If one is lost with its node, its job is cancelled (the default), it alone exits with status 125, it alone dies "
     "of SIGKILL, or its whole job does.",
     0, 0, "cancel, exit, kill, job"},
    {program, "recover", choice, R"("off")", "The same as at the top, for these programs only.", 0, 0,
     "auto, repeat, always, off"},
    {program, "deny-paths", paths, R"(["~/.ssh"])",
     "They cannot read, write, create or remove files at or below these paths."},
    {program, "deny-calls", choices, R"(["network"])", "They cannot use the network, or execute other programs.", 0, 0,
     "network, exec"},

    {node, "allow", list, R"(["lab*", "1000@office"])", "Only these may send guests: HOST or USER@HOST."},
    {node, "deny", list, R"(["1001@*"])", "These may not send guests."},
    {node, "expellers", list, R"(["alice", "1001"])",
     "These users of a system service's machine may run `ctl expel`, `block` and `noblock`."},
    {node, "hours", hours, R"(["Mon-Fri 19:00-07:00", "Sat-Sun"])", "Takes guests only at these local times."},
    {node, "only-when-idle", flag, "true",
     "Takes guests only while its own users neither type at a terminal nor compute."},
    {node, "idle-seconds", count, "600", "The machine is idle after so long (300).", 1, 86400},
    {node, "not-on-battery", flag, "true", "Takes no guests while a battery is discharging."},
    {node, "send-only", flag, "true", "Balances its own jobs, and takes no guests."},
    {node, "max-memory", size, R"("16G")", "The most memory for all guests.", kLeastMemory},
    {node, "job-memory", size, R"("4G")", "The most memory for each job.", kLeastMemory},
    {node, "max-processes", count, "2000", "The most processes and threads of all guests.", 1, kMostTasks},
    {node, "job-processes", count, "500", "The most processes and threads of each job.", 1, kMostTasks},
    {node, "max-jobs", count, "64", "The most jobs at once (256).", 1, kMostJobs},
    {node, "max-jobs-per-user", count, "16", "The most jobs of each user with a key.", 1, kMostJobs},
    {node, "guest-nice", count, "10", "The least nice value of guests (19).", 0, 19},
    {node, "orphan-seconds", count, "3600", "Keeps the guests of a silent home for so long (86400).", 0,
     kMostOrphanSeconds},
    {node, "all-cpus", flag, "true", "Shows guests real CPU numbers."},
    {node, "lazy-above", size, R"("128M")", "Fetches mapped files above this size as they are touched."},
    {node, "lazy-bytes", size, R"("1G")", "Keeps so much of those files for each job."},
    {node, "cache-bytes", size, R"("1G")", "Keeps so much of programs and libraries for later jobs."},
    {node, "piece-bytes", size, R"("4G")", "Keeps so much of big files for other processes and nodes."},
    {node, "cpus", text, R"("0-3,8")", "Lends only these CPUs."},
    {node, "name", text, R"("lab1")", "The name that commands show."},
    {node, "listen", text, R"("0.0.0.0:7117")", "The address to listen on."},
    {node, "metrics", text, R"("127.0.0.1:9717")", "Serves Prometheus metrics there."},
    {node, "join", list, R"(["lab1"])", "Joins the cluster that these nodes are in."},
    {node, "export", list, R"(["genomes=/data/genomes:ro"])", "Offers these directories to `omxsup mount`."},
    {node, "token", text, R"("TOKEN")", "Is admitted by this token, unless it is a member already."},
    {node, "log", flag, "true", "Writes the log that `omxsup cluster logs` shows."},
    {node, "discover", flag, "true", "Finds the cluster by multicast."},
    {node, "insecure", flag, "false", "Serves whoever connects, without encryption."},
    {node, "system", flag, "true", "Runs as the system service if root starts it."},
    {node, "low-latency", flag, "true", "Keeps idle CPUs out of deep sleep."},
};

}  // namespace

std::span<const PolicyKey> policy_keys() { return kKeys; }

const PolicyKey* find_policy_key(std::string_view name) {
    const auto* key = std::ranges::find(kKeys, name, &PolicyKey::name);
    return key == std::end(kKeys) ? nullptr : key;
}

std::string_view where_is(PolicyTable table) {
    if (table == top) return "before the first table";
    return table == program ? "under [[program]]" : "under [node]";
}

std::string PolicyKey::expected() const {
    switch (kind) {
        case flag:
            return "true or false";
        case count:
            return least == most ? fmt::format("{}", least) : fmt::format("a number from {} to {}", least, most);
        case size:
            return least ? fmt::format("a size of {}M or more", least >> 20) : "a size";
        case text:
            return "a string";
        case choice:
            return fmt::format("one of {}", this->choices);
        case groups:
            return "a list of groups, by name or number in quotes";
        case list:
            return "a list of strings";
        case ValueKind::choices:
            return fmt::format("a list out of {}", this->choices);
        case paths:
            return "a list of paths that begin with / or ~, without wildcards";
        case hours:
            return "a list of days and times";
    }
    return {};
}

std::string policy_reference() {
    std::string page =
        "# The keys of policy.toml\n\n`omxsup policy keys` prints this page. [policy.md](policy.md) explains the "
        "rules.\n";
    for (auto table : {top, program, node}) {
        page += fmt::format("\n## Keys {}\n\n| example | value | meaning |\n|---|---|---|\n", where_is(table));
        for (const auto& key : kKeys)
            if (key.table == table)
                page += fmt::format("| `{} = {}` | {} | {} |\n", key.name, key.example, key.expected(), key.meaning);
    }
    return page;
}

}  // namespace omx
