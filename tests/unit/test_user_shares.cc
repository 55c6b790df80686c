#include <doctest/doctest.h>

#include "remote/daemon/limits/autogroup_shares.h"

using namespace omx;

TEST_CASE("a user's jobs have one share, and no other user has it meanwhile") {
    UserShares shares;
    shares.add(1);
    shares.expect("alice");
    REQUIRE(shares.suits_expected(1));
    shares.give_to_expected(1);
    shares.add(2);
    CHECK(shares.of(2) == shares.of(1));

    shares.expect("bob");
    CHECK_FALSE(shares.suits_expected(2));
    shares.add(3);
    shares.give_to_expected(3);
    CHECK(shares.of(3) != shares.of(1));

    shares.remove(1);
    CHECK_FALSE(shares.suits_expected(2));
    shares.expect("carol");
    CHECK(shares.suits_expected(2));
    CHECK(shares.for_new_session() == shares.of(2));
}

TEST_CASE("nice values even out the shares of users with different numbers of autogroups") {
    auto one_against = [](size_t many, int usual, bool may_favour, bool is_one_busy = true) {
        std::vector<Autogroup> groups(1 + many, {.share = 2, .is_busy = true, .usual_nice = usual});
        groups.front() = {.share = 1, .is_busy = is_one_busy, .usual_nice = usual};
        auto values = fair_nice_values(groups, may_favour);
        return std::pair(values.front(), values.back());
    };
    CHECK(one_against(1, 19, true) == std::pair(19, 19));
    CHECK(one_against(8, 19, true) == std::pair(10, 19));
    CHECK(one_against(8, 19, false) == std::pair(19, 19));
    CHECK(one_against(8, 5, true) == std::pair(5, 14));
    CHECK(one_against(1000, 19, true) == std::pair(0, 19));
    CHECK(one_against(8, 0, true, false) == std::pair(0, 0));
    CHECK(fair_nice_values({}, true).empty());
}
