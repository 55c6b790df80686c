// Where jobs end up, and with how many moves. OMXSUP_SIMULATOR_LOG=1 shows each move.
#include <doctest/doctest.h>

#include "protocol/cluster/wrong_supervisor.h"
#include "tests/simulator/scenario.h"

using namespace omx;
using namespace omx::sim;
using Counts = Scenario::Counts;

namespace {

constexpr Program kIoBound{.calls_per_cpu_s = 20'000};

void for_seeds(uint64_t count, const std::vector<Machine>& machines, const std::function<void(Scenario&)>& test) {
    for (uint64_t seed = base_seed(); seed != base_seed() + count; seed++) {
        CAPTURE(seed);
        Scenario scenario(machines, seed);
        test(scenario);
    }
}

void for_two_nodes(const std::function<void(Scenario&)>& test) { for_seeds(5, {{}, {}}, test); }

bool reaches(Scenario& scenario, const Counts& wanted, double limit_s) {
    return scenario.time_until(wanted, limit_s) <= limit_s;
}

}  // namespace

TEST_SUITE_BEGIN("balancing");

TEST_CASE("32 jobs spread over 8 nodes with few moves, and stay") {
    std::vector<double> moves;
    for_seeds(20, std::vector<Machine>(8), [&](Scenario& s) {
        s.start(0, 32);
        CHECK(reaches(s, Counts(8, 4), 30));
        CHECK(s.moves_within(180) == 0);
        moves.push_back(static_cast<double>(s.world.moves()));
    });
    CHECK(median(moves) <= 34);
}

TEST_CASE("a proposal that meets a handover between supervisors is soon repeated, unlike a failed move") {
    for (std::string refusal : {kNotInThisJob, kChangesSupervisor, "it has a device open"})
        for_two_nodes([&](Scenario& s) {
            s.cluster.refusals.assign(4, refusal);
            s.start(0, 2);
            CHECK(reaches(s, {1, 1}, 10) == is_from_wrong_supervisor(refusal));
        });
}

TEST_CASE("one idle node among 63 busy ones draws no herd") {
    std::vector<double> moves;
    for_seeds(20, std::vector<Machine>(64), [&](Scenario& s) {
        s.cluster.network.encodes = false;
        for (size_t home = 0; home < 63; home++) s.start(home, 4);
        s.run_for(20);
        CHECK(std::ranges::min(s.counts()) == 3);
        CHECK(std::ranges::max(s.counts()) == 4);
        CHECK(s.moves_within(15) == 0);
        moves.push_back(static_cast<double>(s.world.moves()));
    });
    CHECK(median(moves) <= 5);
}

TEST_CASE("jobs spread although a tenth of the datagrams is lost") {
    for_seeds(5, std::vector<Machine>(8), [](Scenario& s) {
        s.cluster.network.loss = 0.1;
        s.start(0, 32);
        s.run_for(180);
        CHECK(s.counts() == Counts(8, 4));
        CHECK(s.world.moves() < 2 * 28);
        CHECK(s.moves_within(120) == 0);
    });
}

TEST_CASE("two nodes share 8 jobs equally") {
    for_two_nodes([](Scenario& s) {
        s.start(0, 8);
        CHECK(reaches(s, {4, 4}, 5));
        s.run_for(300);
        CHECK(s.world.moves() == 4);
    });
}

TEST_CASE("noisy load samples move no job to and fro") {
    for (size_t jobs : {7, 8}) {
        CAPTURE(jobs);
        for_two_nodes([jobs](Scenario& s) {
            s.cluster.spikes = 0.2;
            // Dips on the node with one job less look like real room.
            s.cluster.dips = jobs % 2 == 0 ? 0.2 : 0;
            s.start(0, jobs);
            s.run_for(30);
            CHECK(std::ranges::max(s.counts()) == 4);
            CHECK(s.moves_within(300) == 0);
        });
    }
}

TEST_CASE("guests yield to a node's own users, and return after them") {
    for_two_nodes([](Scenario& s) {
        s.start(0, 8);
        REQUIRE(reaches(s, {4, 4}, 5));
        s.world.change(1, {.outside = 1});
        CHECK(reaches(s, {8, 0}, 10));
        CHECK(s.moves_within(60) == 0);
        s.world.change(1, {});
        CHECK(reaches(s, {4, 4}, 10));
        CHECK(s.moves_within(60) == 0);
    });
}

TEST_CASE("a guest comes back when its home is free") {
    for_two_nodes([](Scenario& s) {
        s.start(0, 2);
        REQUIRE(reaches(s, {1, 1}, 5));
        CHECK(s.moves_within(30) == 0);
        s.world.end(*s.world.jobs_on(0).front());
        CHECK(reaches(s, {1, 0}, 10));
        CHECK(s.moves_within(60) == 0);
    });
}

TEST_CASE("I/O-bound jobs stay at home while a CPU-bound one leaves") {
    for_two_nodes([](Scenario& s) {
        s.start(0, 4, kIoBound);
        const auto& computes = s.world.start(0);
        CHECK(s.moves_within(120) == 1);
        CHECK(computes.is_away());
    });
}

TEST_CASE("a guest that turns I/O-bound goes home") {
    for_two_nodes([](Scenario& s) {
        s.start(0, 2);
        s.run_for(30);
        REQUIRE(s.counts() == Counts{1, 1});
        auto& guest = *s.world.jobs_on(1).front();
        s.world.change(guest, kIoBound);
        CHECK(s.time_until([&] { return !guest.is_away(); }, 10) <= 10);
        s.run_for(300);
        CHECK(guest.moves == 2);
    });
}

TEST_CASE("jobs that take turns in computing and calling lose little, and gain if their phases are long") {
    for (auto [phase_s, most] : {std::pair(0.05, 1.1), {0.3, 1.1}, {1, 1.05}, {5, 0.85}}) {
        Program program{.work_s = 30, .calls_per_cpu_s = 100'000, .computing_s = phase_s, .calling_s = phase_s / 2};
        CAPTURE(program.computing_s);
        for_two_nodes([&, ratio = most](Scenario& s) {
            s.start(0, 4, program);
            CHECK(s.time_until({0, 0}, 1000) < ratio * 4 * program.work_s);
        });
    }
}

TEST_CASE("the workers of a pool stay where they are when some finish a round early") {
    for_two_nodes([](Scenario& s) {
        s.start(0, 8);
        REQUIRE(reaches(s, {4, 4}, 5));
        for (double activity : {1.0, 1e-3, 1.0, 1e-3, 1.0}) {
            for (auto* job : s.world.jobs_on(1)) s.world.change(*job, {.activity = activity});
            CHECK(s.moves_within(activity < 1 ? 2 : 6) == 0);
        }
    });
}

TEST_CASE("a bad move is undone, and is repeated ever more rarely") {
    for_seeds(5, {{}, {.guest_share = 0.1}}, [](Scenario& s) {
        s.world.start(0, kIoBound);
        const auto& job = s.world.start(0);
        REQUIRE(reaches(s, {1, 1}, 5));
        CHECK(reaches(s, {2, 0}, 10));
        s.run_for(900);
        CHECK(job.moves > 2);
        CHECK(job.moves <= 16);
    });
}

TEST_CASE("processes that share memory move as one") {
    for_two_nodes([](Scenario& s) {
        s.start(0, 3, kIoBound);
        const auto& group = s.world.start(0, {.processes = 3});
        CHECK(s.moves_within(120) == 1);
        CHECK(s.world.failed_moves() == 0);
        CHECK(s.counts() == Counts{3, 3});
        auto said = s.cluster.member(0).balancer().why(pid_of(group, 2), s.world.clock.now());
        CHECK(said.place == "n1");
        CHECK(said.group == std::vector{pid_of(group, 0), pid_of(group, 1)});
    });
}

TEST_CASE("a group stays if only a part of it would gain by moving") {
    for_two_nodes([](Scenario& s) {
        s.world.start(0, {.processes = 4});
        CHECK(s.moves_within(60) == 0);
    });
}

TEST_CASE("a faster or bigger node gets more jobs") {
    for_seeds(5, {{}, {.speed = 2}, {.cpus = 4}}, [](Scenario& s) {
        s.start(0, 14);
        CHECK(reaches(s, {2, 4, 8}, 30));
        CHECK(s.moves_within(120) == 0);
    });
}

TEST_CASE("a single job goes to a faster idle node and stays there, but not to a busy one") {
    Scenario idle({{.cpus = 2}, {.speed = 1.4}}, base_seed());
    idle.start(0, 1);
    CHECK(idle.time_until({0, 1}, 10) < 5);
    CHECK(idle.moves_within(60) == 0);
    Scenario busy({{.cpus = 2}, {.speed = 1.4, .outside = 1}}, base_seed());
    busy.start(0, 1);
    CHECK(busy.moves_within(60) == 0);
}

TEST_CASE("failed moves back off, and resume when the fault is gone") {
    for (bool blames_nodes : {false, true}) {
        CAPTURE(blames_nodes);
        for_seeds(5, {{}, {.rejects_moves = true}}, [blames_nodes](Scenario& s) {
            s.cluster.blames_nodes = blames_nodes;
            s.start(0, 2);
            s.run_for(100);
            auto early = s.world.failed_moves();
            CHECK(early >= 2);
            CHECK(early <= 10);
            s.run_for(100);
            CHECK(s.world.failed_moves() - early <= 2);
            s.world.change(1, {});
            CHECK(reaches(s, {1, 1}, 200));
        });
    }
}

TEST_CASE("a node that rejects moves keeps no job from another node") {
    for_seeds(5, {{}, {.rejects_moves = true}, {}}, [](Scenario& s) {
        s.start(0, 2);
        CHECK(reaches(s, {1, 0, 1}, 20));
    });
}

TEST_SUITE_END();
