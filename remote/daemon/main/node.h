// `omxsup node`: the daemon that lets guests of other machines run here. It listens, looks who connects, forks one
// session per connection, owns the file cache, and holds none of the guests' affairs itself.
#pragma once
#include "protocol/transport/link.h"
#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <vector>

namespace omx {

// What a node can do without, or refuses without (docs/admin/kernels.md), as options to try that: --without=A,B.
inline const std::vector<std::string> kForegone{"killable-recv", "procmap-query", "sync-wake-up", "waitid", "cache", "userfaultfd",
                                                 "big-pages", "lent-memory", "precopy", "rooms", "write-tracking", "load",
                                                 "quiet-clones", "cgroups", "cpu-numbers", "write-behind", "read-ahead",
                                                 "local-pipes", "user-files", "large-mappings", "exec-placement", "direct-access", "remote-memory",
                                                 "peer-links", "compression", "pieces",
                                                 "checkpoints", "snapshots", "families", "containers", "pins", "file-snapshots", "container-cache"};

// `omxsup migrate` gives these words a meaning of their own, so no node may have them as its name.
inline bool is_reserved_place(std::string_view name) { return name == "home" || name == "balance"; }

struct NodeOptions {
    std::string listen;                        // HOST:PORT (port 0: any free one), [V6]:PORT or unix:PATH; empty: the default
    std::vector<std::string> join;             // HOST:PORT of members of a cluster
    std::optional<std::string> token;          // admits this machine to the cluster of `join`
    bool discover = false;                     // find members by multicast
    std::string cpus;                          // the CPUs to lend, as in 0-3,8; empty: all that the daemon may use
    std::string name;                          // empty: the host's name
    std::string version;                       // of this program, for `omxsup nodes`
    bool low_latency = false;                  // hold /dev/cpu_dma_latency at 0 so that idle CPUs wake fast
    bool insecure = false;                     // serve whoever connects, not only processes of our own user
    std::string link = "auto";                 // auto, io_uring or epoll: how event loops wait
    uint64_t cache_bytes = 1024ull << 20;      // file contents kept for further guests
    uint64_t piece_bytes = UINT64_MAX;         // of the piece cache; NodeConfig replaces this default
    uint64_t lazy_above = 128ull << 20;        // files bigger than that are mapped without being fetched (docs/internals/design.md)
    uint64_t lazy_bytes = UINT64_MAX;          // of those, that one job may have here at once
    unsigned max_jobs = 256;                   // further ones are refused
    std::optional<unsigned> max_jobs_per_user; // of a cluster with keys; by default half of max_jobs for a system service
    uint64_t max_memory = INT64_MAX, job_memory = INT64_MAX;       // of all guests, and of each job's
    std::optional<unsigned> max_processes, job_processes;          // the same of their processes and threads
    int guest_nice = 0;                        // the least nice value of a guest
    bool system = false;                       // it is the machine's system service
    bool all_cpus = false;                     // guests see real CPU numbers, even those that their home doesn't have
    std::string lanes = "auto";                // off: no islands; always: call sites are rewritten at their first use (tests)
    unsigned patience_s = kPatienceSeconds;
    unsigned orphan_seconds = 86400;           // for so long it keeps the guests of a home that has gone silent
    bool writes_log = false;                   // to node_log_path()
    std::vector<std::string> without;          // tests only, see kForegone: do as if this kernel lacked it
    int64_t test_skew[2] = {0, 0};             // tests only: seconds by which CLOCK_REALTIME, CLOCK_MONOTONIC are off
    bool ignore_cpu = false;                   // tests only: take guests whose home lacks features of this CPU
    std::string test_cpu;                      // tests only: as if this CPU had other features (change_features)
    std::vector<std::string> exports;          // as ExportRule::parse takes them
    std::string metrics;                       // HOST:PORT for Prometheus
    std::set<std::string> given;               // the flags on the command line, which take precedence over policy files
    std::vector<std::string> words;            // the command line, each word as --option=value
    int starter = -1;                          // a pipe; once that is closed, the node ends as soon as it has no job
};

// Runs in the foreground until SIGTERM or SIGINT. The exit status: 0, or 125 when the node could not start.
int node_main(const NodeOptions&);

// One session on an already connected stream socket, for `omxsup run --local-node`: the same sandbox, the same worker.
// There is no file cache beyond what every worker remembers for itself.
int embedded_node(int socket, const NodeOptions&);

}  // namespace omx
