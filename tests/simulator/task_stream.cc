#include "tests/simulator/task_stream.h"

#include <numeric>

namespace omx::sim {

TaskStream::TaskStream(Scenario& scenario, size_t home, size_t width, const Program& program, uint32_t user)
    : scenario_(scenario),
      home_(home),
      program_(program),
      user_(user),
      client_(scenario.cluster.connect(std::bind_front(&TaskStream::begin, this))),
      finished_(scenario.world.size()) {
    scenario.world.on_end.emplace_back([this](const Job& job) {
        if (!numbers_.erase(pid_of(job))) return;
        finished_[job.node]++;
        send({.ended = {pid_of(job)}, .requests = {new_request()}});
    });
    tell_memory();
    for (size_t i = 0; i < width; i++) send({.requests = {new_request()}});
}

TaskRequest TaskStream::new_request() {
    constexpr float kExecCostS = 0.005F;
    auto number = scenario_.world.new_number();
    auto pid = pid_of({.number = number});
    numbers_[pid] = number;
    auto cpu_s = static_cast<float>(program_.work_s), bytes = static_cast<float>(program_.memory_bytes);
    return {.pid = pid,
            .serial = number,
            .started = number,
            .kind = user_,
            .shape = 1,
            .program = "/bin/job",
            .run = {cpu_s, cpu_s * static_cast<float>(program_.calls_per_cpu_s),
                    cpu_s * static_cast<float>(program_.bytes_per_cpu_s), bytes},
            .usual_bytes = bytes,
            .cost_s = kExecCostS,
            .is_known = true,
            .is_wide = true};
}

void TaskStream::send(TaskNews news) {
    auto memory = scenario_.cluster.memory_of(home_);
    news.memory = {static_cast<float>(memory.total), static_cast<float>(memory.available)};
    scenario_.cluster.member(home_).balancer().on_tasks(client_, user_, news, scenario_.world.clock.now());
}

void TaskStream::begin(int32_t pid, size_t node) {
    auto program = program_;
    program.work_s *= scenario_.world.random.uniform(0.5, 1.5);
    scenario_.world.start_on(home_, node, program, numbers_.at(pid));
}

void TaskStream::tell_memory() {
    constexpr double kLookS = 0.1;
    send({});
    scenario_.world.clock.after(kLookS, [this] { tell_memory(); });
}

double TaskStream::rate_over(double seconds) {
    auto count = [this] { return static_cast<double>(std::reduce(finished_.begin(), finished_.end())); };
    double before = count();
    scenario_.run_for(seconds);
    return (count() - before) / seconds;
}

}  // namespace omx::sim
