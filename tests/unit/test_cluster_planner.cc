#include <doctest/doctest.h>

#include "policy/cluster/planner.h"

using namespace omx;

namespace {

const Workload kLongJob{.remaining_s = 100};

struct TwoSites {
    [[nodiscard]] MoveReason reason() const { return assess(work, sites, 1 - work.site).reason; }

    std::array<Site, 2> sites{{{.id = 1, .load = 2}, {.id = 2, .round_trip_s = 200e-6F}}};
    Site &home = sites[0], &node = sites[1];
    Workload work = kLongJob;
};

std::vector<Site> sites_with(std::initializer_list<float> loads) {
    std::vector<Site> sites;
    for (float load : loads) sites.push_back({.id = sites.size() + 1, .load = load});
    return sites;
}

}  // namespace

TEST_CASE_FIXTURE(TwoSites, "the planner weighs the time that a move saves against the time that it takes") {
    work.memory_bytes = 2 * node.bytes_per_s;
    auto assessment = assess(work, sites, 1);
    CHECK(assessment.reason == MoveReason::faster);
    CHECK(assessment.gain_s == doctest::Approx(50));
    CHECK(assessment.cost_s == doctest::Approx(2).epsilon(0.05));
    work.remaining_s = 4;
    CHECK(reason() == MoveReason::too_costly);
}

TEST_CASE_FIXTURE(TwoSites, "the planner sends away first what can be protected") {
    std::array workloads{Workload{.remaining_s = 200, .is_hard_to_protect = true}, kLongJob};
    size_t expected = 0;
    SUBCASE("among comparable processes") { expected = 1; }
    SUBCASE("but not at any cost") { workloads[1].memory_bytes = 10 * node.bytes_per_s; }
    SUBCASE("and the other leaves if only it can") { workloads[1].resident = true; }
    auto moves = plan_moves(workloads, sites, 2);
    REQUIRE(moves.size() == 1);
    CHECK(moves[0].workload == expected);
}

TEST_CASE_FIXTURE(TwoSites, "the planner says why a process stays at home") {
    REQUIRE(reason() == MoveReason::faster);
    auto expected = MoveReason::faster;
    SUBCASE("unusable") { node.usable = false, expected = MoveReason::unusable; }
    SUBCASE("avoided") { work.avoided = node.id, expected = MoveReason::avoided; }
    SUBCASE("no memory") { work.memory_bytes = node.memory.free_bytes = 1e6F, expected = MoveReason::no_memory; }
    SUBCASE("in use") { home.load = 9, node.load = node.outside = 1, expected = MoveReason::in_use; }
    SUBCASE("idle") { work.demand = 0.1F, expected = MoveReason::idle; }
    SUBCASE("many calls") { work.calls_per_cpu_s = 5000, expected = MoveReason::io_bound; }
    SUBCASE("many bytes") { work.bytes_per_cpu_s = node.bytes_per_s, expected = MoveReason::many_bytes; }
    SUBCASE("home's link") {
        work.bytes_per_cpu_s = 1e7F, home.served.bytes_per_s = home.link_limit = 8e7F, expected = MoveReason::link_full;
    }
    SUBCASE("home's CPU") { work.calls_per_cpu_s = 500, home.served.cpus = 0.8F, expected = MoveReason::home_busy; }
    SUBCASE("enough CPUs") { home.cpus = 2, node.speed = 1.1F, expected = MoveReason::not_overloaded; }
    SUBCASE("the loads would swap") { node.load = 1, expected = MoveReason::no_gain; }
    SUBCASE("a slow node") { node.speed = 0.4F, expected = MoveReason::no_gain; }
    SUBCASE("resident") { work.resident = true, expected = MoveReason::resident; }
    CHECK(reason() == expected);
}

TEST_CASE_FIXTURE(TwoSites, "the planner prefers all of a slower CPU to half of home's, and does not go back") {
    node.speed = 0.7F;
    CHECK(reason() == MoveReason::faster);
    apply_move(work, sites, 1);
    work.site = 1;
    CHECK(!is_move(reason()));
}

TEST_CASE_FIXTURE(TwoSites, "the planner brings a guest home for a reason only") {
    work.site = 1;
    home.load = node.load = 1;
    REQUIRE(!is_move(reason()));
    SUBCASE("home has been free for a while") {
        home.load = 0;
        CHECK(reason() == MoveReason::home_is_free);
        home.peak_load = 1;
        CHECK(!is_move(reason()));
    }
    SUBCASE("a faster node is better than a free home") {
        home.load = 0, node.speed = 2;
        CHECK(!is_move(reason()));
    }
    SUBCASE("the node's users come first, even just after a move") {
        work.resident = true, node.outside = 1, node.load = 2;
        CHECK(reason() == MoveReason::yields);
        node.cpus = 2;
        CHECK(!is_move(reason()));
    }
    SUBCASE("it has lost more than its return costs") {
        work.lost_s = 0.01F;
        CHECK(reason() != MoveReason::does_io);
        work.lost_s = 1;
        CHECK(reason() == MoveReason::does_io);
    }
    SUBCASE("it is recalled") {
        work.recalled = true;
        CHECK(reason() == MoveReason::recalled);
    }
}

TEST_CASE("a plan levels the loads, and its later moves count the earlier ones") {
    auto sites = sites_with({9, 0, 3, 0});
    auto moves = plan_moves(std::vector(9, kLongJob), sites, 100);
    REQUIRE(moves.size() == 6);
    for (const auto& site : sites) CHECK(site.load == 3);
    CHECK(moves.back().source_load == 4);
    CHECK(moves.back().target_load == 2);
}

TEST_CASE("a short plan takes the cheapest process to the node with the freshest figures") {
    auto sites = sites_with({3, 0, 0, 0});
    sites[1].age_s = sites[3].age_s = 5;
    std::vector workloads(3, kLongJob);
    workloads[0].memory_bytes = workloads[2].memory_bytes = 1e8F;
    auto moves = plan_moves(workloads, sites, 1);
    REQUIRE(moves.size() == 1);
    CHECK(moves[0].workload == 1);
    CHECK(moves[0].target == 2);
}

TEST_CASE("a plan leaves room for homes that are busier") {
    auto sites = sites_with({6, 0, 12});
    CHECK(plan_moves(std::vector(6, kLongJob), sites, 100).size() == 1);
}

TEST_CASE("a plan finds the one idle node among a thousand, and none where there is none") {
    std::vector<Site> sites(1000, {.id = 1, .load = 2});
    CHECK(plan_moves(std::vector(2, kLongJob), sites, 100).empty());
    CHECK(plan_moves(std::vector(2, kLongJob), std::span(sites).first(1), 100).empty());
    sites[777].load = 0;
    auto moves = plan_moves(std::vector(2, kLongJob), sites, 100);
    REQUIRE(moves.size() == 1);
    CHECK(moves[0].target == 777);
}

TEST_CASE("pipelines: they are found in any order, and rings and second writers make none") {
    const std::vector<StagePipes> pipes{{2, 0}, {}, {9, 1}, {1, 2}, {5, 6}, {6, 5}, {0, 1}, {7, 7}, {0, 8}};
    CHECK(find_pipelines(pipes) == std::vector<std::vector<size_t>>{{2, 3, 0}});
}

TEST_CASE("pipelines: the stages that move are neighbours, in whatever order they are considered") {
    std::array<size_t, 4> stages{0, 1, 2, 3};
    for (bool has_more = true; has_more; has_more = std::ranges::next_permutation(stages).found) {
        auto sites = sites_with({4, 0});
        auto layout = std::make_shared<PipelineLayout>(std::vector(4, kHomeSite));
        std::vector workloads(4, kLongJob);
        for (size_t i = 0; i < 4; i++) workloads[i].pipeline = layout, workloads[i].stage = stages.at(i);
        auto moves = plan_moves(workloads, sites, 9);
        REQUIRE(moves.size() == 2);
        auto [first, second] = std::minmax(stages.at(moves[0].workload), stages.at(moves[1].workload));
        CHECK(second == first + 1);
    }
}

TEST_CASE("pipelines: a stage joins its neighbour's node only while that is as fast as another") {
    for (float cpus : {1.0F, 2.0F}) {
        auto sites = sites_with({4, 0, 1});
        sites[2].cpus = cpus;
        auto work = kLongJob;
        work.pipeline = std::make_shared<PipelineLayout>(std::vector<size_t>{0, 2});
        CHECK(plan_moves(std::span(&work, 1), sites, 9).at(0).target == (cpus > 1 ? 2 : 1));
    }
}
