#include "tests/simulator/supervisor.h"

#include "tests/simulator/network.h"

namespace omx::sim {

int32_t pid_of(const Job& job, unsigned process) {
    constexpr size_t kMaxProcesses = 16;
    return static_cast<int32_t>((job.id + 1) * kMaxProcesses + process);
}

ProcessReport Supervisor::measure(Watched& watched) {
    const auto& job = *watched.job;
    world_.update(job.node);
    double now = world_.clock.now();
    auto each = [&](double total) { return static_cast<float>(total / job.program.processes); };
    ProcessReport report{.started = job.id + 1,
                         .group = pid_of(job),
                         .program = "/bin/job",
                         .node = job.is_away() ? address_of(job.node).text() : "",
                         .in_transit = job.moving,
                         .measured = watched.time >= 0 && watched.moves == job.moves,
                         .busy_s = each(job.runnable_s),
                         .memory_bytes = each(job.memory_bytes(now))};
    if (report.measured) {
        float cpu = each((job.cpu_s - watched.cpu_s) / (now - watched.time));
        // Home cannot see how long a remote process waits for a CPU.
        float demand = job.is_away() ? cpu : each((job.runnable_s - watched.runnable_s) / (now - watched.time));
        report.usage = {demand, cpu, cpu, cpu * static_cast<float>(job.program.calls_per_cpu_s), 0};
    }
    watched = {watched.job, now, job.cpu_s, job.runnable_s, job.moves};
    return report;
}

Report Supervisor::report() {
    std::erase_if(watched_, [](const Watched& each) { return each.job->ended; });
    Report report;
    for (auto& watched : watched_) {
        auto process = measure(watched);
        for (unsigned i = 0; i < watched.job->program.processes; i++) {
            process.pid = pid_of(*watched.job, i);
            report.processes.push_back(process);
        }
    }
    return report;
}

double Supervisor::report_interval_s() const {
    return std::ranges::all_of(watched_, [](const Watched& each) { return each.job->is_away(); }) ? 1 : 0.5;
}

void Supervisor::carry_out(const Proposal& proposal, size_t target,
                           const std::function<void(const MoveOutcome&)>& tell) {
    auto found = std::ranges::find(watched_, proposal.pid, [](const Watched& each) { return pid_of(*each.job); });
    if (found == watched_.end() || found->job->ended || found->job->moving)
        return tell({.move = proposal.move, .error = "it has ended or is moving"});
    auto& job = *found->job;
    world_.move(job, target, [this, &job, tell, move = proposal.move, began = world_.clock.now()](bool moved) {
        tell({.move = move,
              .error = moved ? "" : "it did not arrive",
              .bytes = static_cast<float>(job.memory_bytes(world_.clock.now())),
              .seconds = static_cast<float>(world_.clock.now() - began)});
    });
}

}  // namespace omx::sim
