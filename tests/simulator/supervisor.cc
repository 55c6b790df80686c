#include "tests/simulator/supervisor.h"

#include "tests/simulator/network.h"

namespace omx::sim {

int32_t pid_of(const Job& job, unsigned process) {
    constexpr size_t kMaxProcesses = 16;
    return static_cast<int32_t>(job.number * kMaxProcesses + process);
}

ProcessReport Supervisor::measure(Watched& watched) {
    const auto& job = *watched.job;
    double now = world_.clock.now();
    auto each = [&](double total) { return static_cast<float>(total / job.program.processes); };
    ProcessReport report{.started = job.number,
                         .group = pid_of(job),
                         .program = "/bin/job",
                         .node = job.is_away() ? address_of(job.node).text() : "",
                         .in_transit = job.moving,
                         .measured = watched.time >= 0 && watched.moves == job.moves,
                         .busy_s = each(job.runnable_s),
                         .memory_bytes = each(job.memory_bytes(now))};
    if (report.measured) {
        float cpu = each((job.cpu_s - watched.cpu_s) / (now - watched.time));
        auto rate = [&](double amount) { return each(amount / (now - watched.time)); };
        // Of a remote process, home sees only whether it is runnable at this moment.
        float demand = rate(job.runnable_s - watched.runnable_s);
        if (job.is_away()) demand = world_.random.chance(each(job.demand())) ? 1 : cpu;
        report.usage = {demand, cpu, cpu, rate(job.calls - watched.calls), rate(job.bytes - watched.bytes)};
    }
    watched = {watched.job, now, job.cpu_s, job.runnable_s, job.calls, job.bytes, job.link_s, job.moves};
    return report;
}

std::pair<Report, ReportDetails> Supervisor::report() {
    ReportDetails details;
    for (const auto& watched : watched_) {
        world_.update(watched.job->node);
        if (watched.job->is_away()) details.link_bytes += static_cast<float>(watched.job->bytes - watched.bytes);
        details.cpu_s = static_cast<float>(world_.serving_cpus(watched.job->home) * kReportS / 2);
    }
    std::erase_if(watched_, [](const Watched& each) { return each.job->ended; });
    Report report;
    for (auto& watched : watched_) {
        auto link_share = static_cast<float>((watched.job->link_s - watched.link_s) / kReportS);
        auto process = measure(watched);
        for (unsigned i = 0; i < watched.job->program.processes; i++) {
            process.pid = pid_of(*watched.job, i);
            report.processes.push_back(process);
            details.processes.push_back({.pid = process.pid, .link_share = link_share});
        }
    }
    return {report, details};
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
