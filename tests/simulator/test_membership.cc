// How daemons find each other, and how they notice that one has gone or come back.
#include <doctest/doctest.h>

#include "tests/simulator/scenario.h"

using namespace omx;
using namespace omx::sim;

namespace {

constexpr size_t kNodes = 32;

bool sees(Scenario& s, size_t observer, size_t node) {
    const auto& membership = s.cluster.member(observer).membership();
    const auto* peer = membership.find(s.cluster.id_of(node));
    return peer && peer->address == address_of(node) && !peer->load.leaving &&
           membership.is_fresh(*peer, s.world.clock.now());
}

// Whether each of the nodes from `first` to before `last` sees all of those and no other.
bool form_a_cluster(Scenario& s, size_t first, size_t last) {
    for (size_t observer = first; observer < last; observer++)
        for (size_t node = 0; node < kNodes; node++)
            if (node != observer && sees(s, observer, node) != (node >= first && node < last)) return false;
    return true;
}

bool converge(Scenario& s, size_t first, size_t last, double limit_s) {
    return s.time_until([&] { return form_a_cluster(s, first, last); }, limit_s) <= limit_s;
}

void with_and_without_loss(const std::function<void(Scenario&)>& test) {
    for (double loss : {0.0, 0.1}) {
        CAPTURE(loss);
        CAPTURE(base_seed());
        Scenario scenario(std::vector<Machine>(kNodes), base_seed(), loss);
        REQUIRE(converge(scenario, 0, kNodes, 15));
        test(scenario);
    }
}

}  // namespace

TEST_SUITE_BEGIN("membership");

TEST_CASE("32 nodes join by one address, learn each other's names and keep in touch") {
    with_and_without_loss([](Scenario& s) {
        s.run_for(15);
        size_t rows = 0, nameless = 0, unusable = 0;
        for (int second = 0; second < 60; second++) {
            s.run_for(1);
            for (size_t node = 0; node < kNodes; node++) {
                for (const auto& row : s.cluster.member(node).nodes(s.world.clock.now()).nodes) {
                    rows++;
                    nameless += !row.name.starts_with('n');
                    unusable += !row.unusable.empty();
                }
            }
        }
        CHECK(rows == 60 * kNodes * kNodes);
        CHECK(nameless == 0);
        // Gossip is random, so news of a node can be late.
        CHECK(unusable < rows / 100);
    });
}

TEST_CASE("a node that crashes is given up, and replaces its former self when it restarts") {
    for (size_t node : {size_t{0}, kNodes - 1}) {  // The first one is the seed, and knows no address to join by.
        CAPTURE(node);
        with_and_without_loss([node](Scenario& s) {
            size_t first = node == 0 ? 1 : 0;
            s.cluster.crash(node);
            CHECK(converge(s, first, first + kNodes - 1, 40));
            s.cluster.start(node);
            CHECK(converge(s, 0, kNodes, 30));
            for (size_t each = 0; each < kNodes; each++)
                CHECK(s.cluster.member(each).membership().peers().size() == kNodes - 1);
        });
    }
}

TEST_CASE("a node that restarts at once replaces its former self") {
    with_and_without_loss([](Scenario& s) {
        auto former = s.cluster.id_of(5);
        s.cluster.start(5);
        CHECK(converge(s, 0, kNodes, 30));
        s.run_for(5);
        for (size_t node = 0; node < kNodes; node++) CHECK(!s.cluster.member(node).membership().find(former));
    });
}

TEST_CASE("both sides of a partition carry on, and merge when it heals") {
    with_and_without_loss([](Scenario& s) {
        s.cluster.network.partition = 12;
        s.run_for(120);
        CHECK(converge(s, 0, 12, 15));
        CHECK(converge(s, 12, kNodes, 15));
        s.cluster.network.partition = 0;
        CHECK(converge(s, 0, kNodes, 30));
    });
}

TEST_CASE("the others learn at once that a node is leaving") {
    Scenario s(std::vector<Machine>(kNodes), base_seed());
    REQUIRE(converge(s, 0, kNodes, 15));
    s.cluster.member(kNodes - 1).leave(s.world.clock.now());
    CHECK(converge(s, 0, kNodes - 1, 1));
}

TEST_SUITE_END();
