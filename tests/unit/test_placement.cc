#include <doctest/doctest.h>

#include <filesystem>
#include <fstream>

#include "policy/cluster/planner.h"
#include "supervisor/job/placement/forecasts.h"
#include "supervisor/job/placement/tasks.h"

using namespace omx;

namespace {

// Each pair is a node's CPUs and its load. Home takes nothing, as in a job with --on.
size_t listed_node_for(const std::vector<std::pair<float, float>>& nodes, size_t here) {
    std::vector<Site> sites{{.usable = false}};
    for (auto [cpus, load] : nodes) sites.push_back({.id = 1, .cpus = cpus, .load = load, .usable = cpus > 0});
    return plan_placement({.site = here + 1, .remaining_s = 1}, sites, 0).target - 1;
}

}  // namespace

TEST_CASE("a program stays where it has a CPU, and otherwise goes where it gets the greatest share of one") {
    CHECK(listed_node_for({{4, 3}, {64, 0}}, 0) == 0);
    CHECK(listed_node_for({{4, 4}, {4, 4}, {4, 2}, {4, 3}}, 0) == 2);
    CHECK(listed_node_for({{8, 8}, {2, 3}}, 1) == 0);
    CHECK(listed_node_for({{2, 2}, {2, 2}}, 0) == 0);
    CHECK(listed_node_for({{2, 8}, {0, 0}}, 0) == 0);
    CHECK(listed_node_for({{0, 0}, {1, 7}}, 0) == 1);
}

TEST_CASE("a task leaves a free home only for a much faster node, and never for much I/O") {
    std::vector<Site> sites{{.id = 1}, {.id = 2, .speed = 1.2F, .round_trip_s = 1e-4F}};
    CHECK(plan_placement({.remaining_s = 1}, sites, 0.01F).assessment.reason == MoveReason::not_overloaded);
    sites[1].speed = 2;
    CHECK(plan_placement({.remaining_s = 1}, sites, 0.01F).target == 1);
    sites[0].load = 8;
    CHECK(plan_placement({.calls_per_cpu_s = 1e4F, .remaining_s = 1}, sites, 0).assessment.reason ==
          MoveReason::io_bound);
    CHECK(plan_placement({.remaining_s = 0.001F}, sites, 0.01F).assessment.reason == MoveReason::too_costly);
}

TEST_CASE("one long run of a short program predicts nothing, and a guess yields to the first real run") {
    ProgramHistory history;
    CHECK_FALSE(history.forecast("sh"));
    for (float cpu_s : {0.005F, 60.0F, 0.005F}) history.record("sh", {cpu_s});
    CHECK(history.forecast("sh").value_or(ProgramRun{1}).cpu_s < ProgramHistory::kMinCpuS);
    history.guess("cc1", {0.1F});
    CHECK_FALSE(history.forecasts().contains("cc1"));
    history.record("cc1", {3});
    CHECK(history.forecast("cc1").value_or(ProgramRun()).cpu_s == 3);
    for (size_t i = 0; i < 2 * ProgramHistory::kMaxPrograms; i++) history.record(std::to_string(i), {1});
    CHECK(history.forecasts().size() == ProgramHistory::kMaxPrograms);
}

TEST_CASE("a driver's run includes its children, unless it has run many at once or one has done nearly all") {
    auto run_of_driver = [](std::initializer_list<float> children_s) {
        Tasks tasks;
        const HomePid driver(1);
        tasks.on_exec(driver, "driver", 0.5F, 0);
        CHECK(tasks.load_of(driver) == 1);
        int last = 10;
        for (size_t i = 0; i < children_s.size(); i++) tasks.on_fork(driver, HomePid(++last), 0);
        CHECK(tasks.load_of(driver) == 0);
        for (float cpu_s : children_s) {
            const HomePid child(last--);
            CHECK(tasks.on_exec(child, "cc1", 0, 0).value_or(TaskEnded()).key == "a fork of driver");
            tasks.on_child_ended(tasks.on_exit(child, {cpu_s, 0, 0, 7}).value_or(TaskEnded()));
        }
        return tasks.on_exit(driver, {0.51F, 0, 0, 2}).value_or(TaskEnded()).run;
    };
    CHECK(run_of_driver({1, 0.5F}).cpu_s == doctest::Approx(1.51));
    CHECK(run_of_driver({1, 0.5F}).memory_bytes == 7);
    CHECK(run_of_driver({0.02F, 0.02F}).cpu_s == doctest::Approx(0.05));
    for (const auto& stays : {run_of_driver({1, 1, 1}), run_of_driver({1}), run_of_driver({1, 0.02F})}) {
        CHECK(stays.cpu_s == 0);
        CHECK(stays.memory_bytes == 2);
    }
}

TEST_CASE("the calls of a run at home count only up to the rate that a node has seen") {
    ProgramHistory history;
    history.record("cc1", {.cpu_s = 1, .calls = 20, .bytes = 100}, true);
    for (size_t i = 0; i < ProgramHistory::kRunsKept; i++) history.record("cc1", {.cpu_s = 2, .calls = 9000, .bytes = 50});
    const auto run = history.forecast("cc1").value_or(ProgramRun());
    CHECK(run.calls == doctest::Approx(40));
    CHECK(run.bytes == doctest::Approx(50));
}

TEST_CASE("the children of a task that is expected to be short count as short") {
    Tasks tasks;
    const HomePid parent(1), child(2);
    tasks.on_exec(parent, "driver", 0, 0);
    for (auto forecast : {std::optional(1.5F), std::optional(2.5F), std::optional<float>()}) {
        tasks.set_forecast(parent, forecast);
        tasks.on_fork(parent, child, 0);
        tasks.on_exec(child, "pass", 0, 0);
        CHECK(tasks.is_short(child) == (forecast == 1.5F));
    }
}

TEST_CASE("siblings predict a task better than other runs of its program, and forecasts outlast the job") {
    auto directory = std::filesystem::temp_directory_path() / fmt::format("omxsup-forecasts-{}", getpid());
    auto path = (directory / "omxsup" / "programs").native();
    auto cpu_s = [](Forecasts& forecasts, const std::string& key, int parent) {
        return forecasts.of({.key = key, .parent = HomePid(parent), .is_fork = false}).value_or(ProgramRun{-1}).cpu_s;
    };
    Forecasts first(path), beside(path);
    CHECK(cpu_s(beside, "gzip", 1) == -1);
    for (int i = 0; i < 4; i++) first.record({"gzip", HomePid(1), {2}});
    first.record({"gzip", HomePid(2), {0.001F}});
    first.record({"true", HomePid(2), {0.001F}});
    CHECK(cpu_s(first, "gzip", 2) == 0.001F);
    CHECK(cpu_s(first, "gzip", 3) > 1);
    first.save();
    beside.record({"xz a\nb", HomePid(1), {5}});
    beside.save();
    Forecasts later(path);
    CHECK(cpu_s(later, "gzip", 9) == doctest::Approx(1.5));
    CHECK(cpu_s(later, printable("xz a\nb"), 9) == 5);
    CHECK(cpu_s(later, "true", 9) == -1);
    std::filesystem::remove_all(directory);
}

TEST_CASE("version 1 of the file of programs is read, and damaged lines and other versions are ignored") {
    std::ifstream file(std::filesystem::path(__FILE__).parent_path() / "../samples/programs-v1");
    std::string text(std::istreambuf_iterator<char>(file), {});
    auto programs = parse_forecasts(text);
    REQUIRE(programs.size() == 3);
    CHECK(programs.at("/usr/bin/python3.11 my task.py").cpu_s == 0.25F);
    CHECK(format_forecasts(programs) == text);
    CHECK(parse_forecasts(text + "1 2 3\nnan 0 0 0 x\n-1 0 0 0 y\n1 0 0 0 \n").size() == 3);
    CHECK(parse_forecasts("omxsup programs 2\n1 0 0 0 x\n").empty());
}
