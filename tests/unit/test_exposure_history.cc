#include <doctest/doctest.h>

#include "supervisor/migration/to_checkpoint/exposure_history.h"

using namespace omx;

namespace {

struct WatchedGuest {
    // Returns the number of warnings.
    int run(int seconds, bool is_exposed) {
        int warnings = 0;
        for (int i = 0; i < seconds; i++) {
            history.sample(is_exposed, now += 1);
            if (!is_exposed || !history.take_turn_to_ask(now)) continue;
            questions++;
            if (history.take_warning(cpu_s)) warnings++;
        }
        return warnings;
    }

    ExposureHistory history;
    double now = 1000, cpu_s = 600;
    int questions = 0;
};

}  // namespace

TEST_CASE_FIXTURE(WatchedGuest, "a minute of exposure gives one warning in the life of a process") {
    CHECK(run(59, true) == 0);
    CHECK(run(2, true) == 1);
    history.on_return();
    history.on_exec();
    CHECK(run(1000, true) == 0);
    CHECK(questions == 1);
}

TEST_CASE_FIXTURE(WatchedGuest, "the warning waits for ten minutes of work, and the node is asked rarely") {
    cpu_s = 599;
    CHECK(run(160, true) == 0);
    CHECK(questions == 10);
    cpu_s = 600;
    CHECK(run(10, true) == 1);
}

TEST_CASE_FIXTURE(WatchedGuest, "brief protected moments do not prevent the warning, but long ones do") {
    int protected_s = 1, expected = 1, warnings = 0;
    SUBCASE("brief") {}
    SUBCASE("long") { protected_s = 14, expected = 0; }
    for (int round = 0; round < 10; round++) {
        warnings += run(14, true);
        run(protected_s, false);
    }
    CHECK(warnings == expected);
}

TEST_CASE_FIXTURE(WatchedGuest, "time at home or under a stopped supervisor is no exposure") {
    run(30, true);
    now += 3600;
    CHECK(run(20, true) == 0);
    history.on_return();
    CHECK(run(50, true) == 0);
}

TEST_CASE_FIXTURE(WatchedGuest, "a program that was mostly exposed is remembered at home") {
    run(10, false);
    run(5, true);
    CHECK(!history.was_mostly_exposed());
    run(10, true);
    history.on_return();
    CHECK(history.was_mostly_exposed());
    history.on_exec();
    CHECK(!history.was_mostly_exposed());
}

TEST_CASE("a pool of 500 gets four warnings, and later ones get rarer") {
    WarningLimit limit;
    auto lines_at = [&](double now) {
        int lines = 0;
        for (int i = 0; i < 500; i++) lines += limit.filter("exposed", now).empty() ? 0 : 1;
        return lines;
    };
    CHECK(lines_at(10) == 4);
    CHECK(lines_at(3000) == 0);
    CHECK(lines_at(4000) == 4);
    CHECK(lines_at(8000) == 0);
}
