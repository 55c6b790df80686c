#include <doctest/doctest.h>

#include "supervisor/job/summary/timeline.h"

using namespace omx;

TEST_CASE("a summary names the machines by their shares, and the reason that kept most work at home") {
    JobSummary summary(100, false);
    summary.add({.node = "lab1", .cpu_s = 240});
    summary.add({.cpu_s = 45, .reason = "it was locked", .bottleneck = Bottleneck::rules});
    summary.add({.cpu_s = 15, .reason = "it mostly waits"});
    CHECK(summary.lines(200) ==
          std::vector<std::string>{
              "5 min 00 s of CPU time in 100.0 s, which is 3.0 CPUs on average", "2 machines: lab1 80 %, home 20 %",
              "main reason for work at home (15 % of the job): it was locked",
              "bottleneck: processes that may not or cannot leave; `omxsup why PID` tells the reason for each"});
    CHECK(summary.stays().empty());
    CHECK(summary.cpu_history().by_node().empty());
}

TEST_CASE("the timeline of a job with very many tasks has a bounded size, and the summary counts them all") {
    constexpr int kTasks = 100'000;
    JobSummary summary(0, true);
    for (int i = 0; i < kTasks; i++)
        summary.add(
            {HomePid(i), "cc1", i % 2 ? "lab1" : "", i * 0.01, i * 0.01 + 0.2, 0.25F, false, std::to_string(i)});
    CHECK(summary.stays().empty());
    CHECK(!summary.has_all_stays());
    CHECK(summary.lines(1000).front().starts_with("6 h 56 min of CPU time"));
    CHECK(timeline_svg(summary, "make", 1001).size() < 64 << 10);
}

TEST_CASE("the bottleneck is what tasks have waited for, or else what has kept most work at home") {
    JobSummary summary(0, false);
    summary.add({.node = "lab1", .cpu_s = 1, .node_cpus = 2});
    CHECK_FALSE(summary.lines(10).back().starts_with("bottleneck"));
    summary.add({.cpu_s = 2.6F, .bottleneck = Bottleneck::processes});
    CHECK(summary.lines(10).back().starts_with("bottleneck: too few processes"));
    summary.add({.node = "lab1", .cpu_s = 18, .node_cpus = 2});
    CHECK_FALSE(summary.lines(10).back().starts_with("bottleneck"));
    summary = JobSummary(0, false);
    summary.add({.node = "lab1", .cpu_s = 19, .node_cpus = 2});
    CHECK(summary.lines(10).back().starts_with("bottleneck: the cluster's CPUs"));
    summary.add({.node = "lab1", .calls = 100'000, .node_cpus = 2});
    CHECK(summary.lines(10).back().starts_with("bottleneck: system calls"));
    summary.add({.cpu_s = 3, .bottleneck = Bottleneck::calls});
    summary.add({.cpu_s = 7, .bottleneck = Bottleneck::link});
    summary.add_wait(Bottleneck::memory, 1);
    CHECK(summary.lines(10).back().starts_with("bottleneck: home's link"));
    summary.add_wait(Bottleneck::memory, 4);
    CHECK(summary.lines(10).back().starts_with("bottleneck: memory"));
}

TEST_CASE("a job that has left its nodes mostly idle is not told to add machines") {
    JobSummary summary(0, false);
    summary.add({.cpu_s = 8, .bottleneck = Bottleneck::cpus});
    CHECK(summary.lines(10).back().starts_with("bottleneck: the cluster's CPUs"));
    summary.add({.node = "lab1", .cpu_s = 2, .node_cpus = 1});
    CHECK_FALSE(summary.lines(10).back().starts_with("bottleneck"));
    summary.add({.node = "lab1", .cpu_s = 7, .node_cpus = 1});
    CHECK(summary.lines(10).back().starts_with("bottleneck: the cluster's CPUs"));
}
