#include <doctest/doctest.h>

#include "policy/cluster/snapshot.h"

using namespace omx;

TEST_CASE("snapshot: the calls of a process that was placed at exec count only after its forecast") {
    constexpr NodeId kSelf = 1;
    Membership membership(kSelf, 1, {}, {});
    LoadLedger ledger;
    ClusterView view(kSelf, membership, ledger);
    MoveTracker moves(kSelf, ledger, {});
    ProcessHistory history;
    auto* record = history.add({.pid = 7, .group = 7}, 0);
    REQUIRE(record);
    record->client = 1;
    record->report.node = "there:1";
    record->report.usage.cpu = 0.5F;
    record->report.usage.calls = 4000;
    record->forecast_until = 3;
    auto at = [&](double now) {
        return take_snapshot(view, moves, HomeMemory(nullptr), history, now).groups.at(0).workload;
    };

    CHECK(at(2).calls_per_cpu_s == 0);
    CHECK(at(2).resident);
    CHECK(at(4).calls_per_cpu_s == doctest::Approx(8000));
    CHECK_FALSE(at(4).resident);

    record->report.node.clear();  // The move has failed.
    CHECK(at(2).calls_per_cpu_s == doctest::Approx(8000));
}
