// Turns the counters of a job's processes into the rates that the balancer needs.
#pragma once
#include <map>

#include "loader/dump/common_files.h"
#include "protocol/cluster/daemon_messages.h"
#include "supervisor/base/options/balancing.h"
#include "supervisor/job/balancing/program_usage.h"

namespace omx {

class UsageSampler {
public:
    // Replaces the set of processes, and samples those at home. `call_bytes` is what all forwarded calls have carried.
    void update(std::vector<BalancedProcess>, uint64_t call_bytes, double now);
    // The node's /proc/PID/stat and /proc/PID/maps of a remote process.
    void on_remote_stat(HomePid, std::string_view, double now, uint32_t traps = 0);
    void on_remote_maps(HomePid, std::string_view);
    // Whether its last sample has found it waiting. One that is runnable may get no CPU on a crowded node.
    [[nodiscard]] bool was_asleep(HomePid) const;
    // A guest that was asleep has not run since.
    void on_remote_idle(HomePid, double now);
    // Whether it is time to look again at which processes share memory.
    bool take_regrouping_turn(double now);

    [[nodiscard]] Report report() const;
    [[nodiscard]] std::vector<ProcessDetail> details() const;
    [[nodiscard]] std::vector<HomePid> remote_processes() const;
    [[nodiscard]] uint64_t memory_of(HomePid) const;

private:
    struct Counters {
        double time = 0;
        double user_s = 0, system_s = 0, running_s = 0, runnable_s = 0;
        double faults = 0, calls = 0, bytes = 0, sleeps = 0, link_s = 0;
        uint32_t traps = 0;
        bool is_asleep = false;  // Of a guest.
        ProgramRun descendants;
        IoCounters io;
    };
    struct Kinship {
        uint64_t lineage = 0;
        float shared_bytes = 0;
        double next_look = 0;
    };
    // What would keep it from getting a checkpoint.
    struct Secrets {
        bool locks_much = false, is_dumpable = true;
        double next_look = 0;
    };
    struct Entry {
        BalancedProcess process;
        std::optional<Counters> last;
        ProcessReport report;
        ProcessDetail detail;
        std::vector<SharedMapping> shared;
        bool is_grouped = false;
        Kinship kinship;
        Secrets secrets;
    };
    static void sample_kinship(Entry&, double now);
    static void sample_secrets(Entry&, uint64_t locked_kib, double now);
    static void sample_at_home(Entry&, double now);
    // `counters` has the node's figures.
    void sample_remote(Entry&, Counters counters) const;
    static bool awaits_clock(const Entry&, Counters& last);
    static ProcessUsage usage_at_home(const Counters& from, const Counters& to);
    [[nodiscard]] std::map<HomePid, HomePid> groups(bool remote) const;

    std::map<HomePid, Entry> entries_;
    double next_regrouping_ = 0;
    uint64_t calls_ = 0, call_bytes_ = 0;
    float bytes_per_call_ = 0;
};

}  // namespace omx
