// Machines that share their CPUs equally among runnable threads, and the jobs on them. A home's guests share its link,
// and their calls take its CPU time. It makes no decisions.
#pragma once
#include <deque>
#include <limits>
#include <map>

#include "tests/simulator/clock.h"
#include "tests/simulator/random.h"

namespace omx::sim {

constexpr double kLatencyS = 100e-6;
constexpr double kLinkBytesPerS = 125e6;

// One process, or several that share memory. Each has one thread.
struct Program {
    double work_s = std::numeric_limits<double>::infinity();  // CPU time at speed 1.
    unsigned processes = 1;
    double memory_bytes = 10e6;
    double calls_per_cpu_s = 0;  // Away from home, each one waits for a round trip.
    double growth = 0;           // It starts without memory, and gains so many bytes a second. 0: it has all at once.
    double activity = 1;         // The share of its time in which it is runnable.
    double bytes_per_cpu_s = 0;
    // It takes turns: so much work without calls and bytes, and then so much with them.
    double computing_s = 0, calling_s = std::numeric_limits<double>::infinity();
};

struct Job {
    size_t id = 0;
    size_t number = 0;  // For its pids. A task has one before it begins.
    Program program;
    size_t home = 0, node = 0;
    double started = 0;
    double done_s = 0, cpu_s = 0, runnable_s = 0;  // As of the last update of its machine.
    double calls = 0, bytes = 0, link_s = 0;       // Likewise. The last is as in LinkTimes.
    double phase_end_s = 0;                        // In work.
    bool is_calling = true;
    double link_bytes_per_s = kLinkBytesPerS;
    double congestion = 1;  // Its waits for home take so many times as long as they would alone.
    unsigned moves = 0;
    bool moving = false, ended = false;

    [[nodiscard]] bool is_away() const { return node != home; }
    // For each CPU second, without congestion.
    [[nodiscard]] double wait_s() const;
    // The mean number of its threads that are runnable.
    [[nodiscard]] double demand() const;
    [[nodiscard]] double memory_bytes(double now) const;
};

struct Machine {
    unsigned cpus = 1;
    double speed = 1;
    double outside = 0;      // Runnable threads that belong to no job.
    double guest_share = 1;  // Guests get only this part of their CPU time, for a reason that no load shows.
    bool rejects_moves = false;
    double memory_bytes = 16e9;
    double link_bytes_per_s = kLinkBytesPerS;
};

class World {
public:
    using OnJob = std::function<void(Job&)>;
    using OnMoveEnd = std::function<void(bool moved)>;

    World(const std::vector<Machine>&, uint64_t seed);
    World(const World&) = delete;
    World& operator=(const World&) = delete;

    Job& start(size_t home, const Program& program = {}) { return start_on(home, home, program); }
    Job& start_on(size_t home, size_t node, const Program&, size_t number = 0);
    size_t new_number() { return ++numbers_; }
    void end(Job&);
    // The job keeps running at the source until the move is over.
    void move(Job&, size_t target, OnMoveEnd);
    void change(size_t node, const Machine&);
    void change(Job&, const Program&);
    // Brings the counters of the node's jobs up to the present.
    void update(size_t node);

    [[nodiscard]] size_t size() const { return nodes_.size(); }
    [[nodiscard]] const Machine& machine(size_t node) const { return nodes_[node].machine; }
    [[nodiscard]] const std::vector<Job*>& jobs_on(size_t node) const { return nodes_[node].jobs; }
    [[nodiscard]] const std::deque<Job>& jobs() const { return jobs_; }
    [[nodiscard]] double load(size_t node) const;
    // A job that moves has its memory at both ends.
    [[nodiscard]] double memory_in_use(size_t node) const;
    // The integral of the load over time, as of the last update.
    [[nodiscard]] double load_seconds(size_t node) const { return nodes_[node].load_seconds; }
    [[nodiscard]] double serving_cpus(size_t home) const { return nodes_[home].serving; }
    [[nodiscard]] double congestion(size_t home) const { return nodes_[home].congestion; }
    [[nodiscard]] size_t moves() const { return moves_; }
    [[nodiscard]] size_t failed_moves() const { return failed_moves_; }

    Clock clock;
    Random random;
    std::vector<OnJob> on_start, on_end;

private:
    struct Node {
        Machine machine;
        std::vector<Job*> jobs;
        std::map<const Job*, double> arriving;  // Since when.
        double updated = 0, load_seconds = 0;
        std::map<size_t, Job*> callers;      // Its guests whose programs make calls, by their id.
        double serving = 0, congestion = 1;  // The CPUs that those take, and what that does to them.
        bool is_serving = false;
        uint64_t version = 0;  // A change of the node makes its scheduled end of a job obsolete.
    };
    [[nodiscard]] double cpu_rate(const Job&, double load) const;
    void add(Job&, size_t node);
    void remove(Job&);
    void note_caller(Job&);
    void serve_guests(size_t home);
    void end_phase(Job&);
    void schedule_next_end(size_t node);

    std::vector<Node> nodes_;
    std::deque<Job> jobs_;
    size_t moves_ = 0, failed_moves_ = 0, numbers_ = 0;
};

}  // namespace omx::sim
