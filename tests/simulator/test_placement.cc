// Tasks of 0.2 s, which are over before a migration could help them.
#include <doctest/doctest.h>

#include <numeric>

#include "tests/simulator/task_stream.h"

using namespace omx;
using namespace omx::sim;

namespace {

constexpr Program kTask{.work_s = 0.2};
constexpr double kPerCpu = 1 / kTask.work_s;

}  // namespace

TEST_SUITE_BEGIN("placement");

TEST_CASE("short tasks fill a cluster of unlike machines, and hardly any migrates") {
    std::vector<Machine> machines{{.cpus = 2}, {.cpus = 16}, {.cpus = 4, .speed = 2}, {.cpus = 8, .speed = 0.5}};
    machines.resize(16, {.cpus = 4});
    Scenario s(machines, base_seed());
    TaskStream tasks(s, 0, 90, kTask);
    CHECK(tasks.rate_over(30) > 0.93 * kPerCpu * (2 + 16 + 8 + 4 + 12 * 4));
    CHECK(s.world.moves() < 20);
}

TEST_CASE("a narrow job uses few of many nodes") {
    Scenario s(std::vector<Machine>(32, {.cpus = 4}), base_seed());
    TaskStream tasks(s, 0, 12, kTask);
    CHECK(tasks.rate_over(30) > 0.95 * kPerCpu * 12);
    CHECK(std::ranges::count(tasks.finished(), 0U) >= 27);
}

TEST_CASE("two homes share the idle nodes") {
    Scenario s(std::vector<Machine>(8, {.cpus = 4}), base_seed());
    TaskStream first(s, 0, 20, kTask), second(s, 1, 20, kTask);
    s.run_for(5);
    CHECK(first.rate_over(15) > 0.8 * kPerCpu * 16);
    CHECK(second.rate_over(15) > 0.8 * kPerCpu * 16);
}

TEST_CASE("tasks avoid a node as soon as its own users need it, and return afterwards") {
    Scenario s(std::vector<Machine>(3, {.cpus = 2}), base_seed());
    TaskStream tasks(s, 0, 8, kTask);
    s.run_for(5);
    s.world.change(1, {.cpus = 2, .outside = 2});
    s.run_for(4);
    auto before = tasks.finished()[1];
    CHECK(tasks.rate_over(10) > 0.93 * kPerCpu * 4);
    CHECK(tasks.finished()[1] == before);
    s.world.change(1, {.cpus = 2});
    s.run_for(5);
    CHECK(tasks.rate_over(10) > 0.93 * kPerCpu * 6);
}

TEST_CASE("tasks that mostly make calls stay at home") {
    Scenario s({{}, {.cpus = 8}}, base_seed());
    TaskStream tasks(s, 0, 8, {.work_s = 0.2, .calls_per_cpu_s = 20'000});
    CHECK(tasks.rate_over(20) > 0);
    CHECK(tasks.finished()[1] == 0);
}

TEST_CASE("a wide job stays within home's link and CPUs, and is faster than home alone") {
    for (auto task : {Program{.work_s = 1, .bytes_per_cpu_s = 20e6}, Program{.work_s = 1, .calls_per_cpu_s = 1500}}) {
        Scenario s(std::vector<Machine>(16, {.cpus = 4}), base_seed());
        TaskStream tasks(s, 0, 64, task);
        s.run_for(10);
        CHECK(s.time_until([&] { return s.world.congestion(0) > 8; }, 20) > 20);
        CHECK(tasks.rate_over(20) > 2 * 4);
    }
}

TEST_CASE("no machine gets more tasks than its memory holds, and two users get half of it each") {
    constexpr Program kLarge{.work_s = 10, .memory_bytes = 1e9, .growth = 3e8};
    Scenario s(std::vector<Machine>(4, {.cpus = 16, .memory_bytes = 8e9}), base_seed());
    std::deque<TaskStream> many;
    for (int i = 0; i < 8; i++) many.emplace_back(s, 0, 16, kLarge, 1);
    s.run_for(5);
    TaskStream one(s, 0, 64, kLarge, 2);
    auto overflows = [&] {
        return std::ranges::any_of(std::array{0U, 1U, 2U, 3U}, [&](auto n) { return s.world.memory_in_use(n) > 8e9; });
    };
    CHECK(s.time_until(overflows, 200) > 200);
    auto count = [](const TaskStream& job) { return std::reduce(job.finished().begin(), job.finished().end(), 0.0); };
    double others = 0;
    for (const auto& job : many) others += count(job);
    CHECK(count(one) / (count(one) + others) == doctest::Approx(0.5).epsilon(0.05));
    CHECK(count(one) + others > 0.5 * 32 * 20);
}
