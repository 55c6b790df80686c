// The supervisor of all jobs of one home: it measures them, and carries out proposals.
#pragma once
#include "protocol/cluster/daemon_messages.h"
#include "tests/simulator/world.h"

namespace omx::sim {

int32_t pid_of(const Job&, unsigned process = 0);

class Supervisor {
public:
    static constexpr double kReportS = 0.5;
    explicit Supervisor(World& world) : world_(world) {}

    void adopt(Job& job) { watched_.push_back({.job = &job}); }
    // It forgets the jobs that have ended.
    std::pair<Report, ReportDetails> report();
    [[nodiscard]] bool has_jobs() const { return !watched_.empty(); }
    void carry_out(const Proposal&, size_t target, const std::function<void(const MoveOutcome&)>&);

private:
    struct Watched {
        Job* job = nullptr;
        // As of the previous report.
        double time = -1, cpu_s = 0, runnable_s = 0, calls = 0, bytes = 0, link_s = 0;
        unsigned moves = 0;
    };
    ProcessReport measure(Watched&);

    World& world_;
    std::vector<Watched> watched_;
};

}  // namespace omx::sim
