#include <doctest/doctest.h>

#include <vector>

#include "supervisor/job/balancing/link_load.h"

using namespace omx;

TEST_CASE("links: a busy share needs two samples, and lapses") {
    BusyShare share;
    share.sample(100, 50);
    CHECK(share.at(100) == 0);
    share.sample(100.01, 50.01);
    CHECK(share.at(100.01) == 0);
    share.sample(101, 50.5);
    CHECK(share.at(101) == doctest::Approx(0.5));
    share.skip();
    share.sample(102, 51.5);
    CHECK(share.at(102) == doctest::Approx(0.5));
    CHECK(share.at(101 + BusyShare::kValidS) == 0);
}

TEST_CASE("links: a node's wrong times give a share between 0 and 1") {
    BusyShare share;
    share.sample(100, 0);
    share.sample(101, 1e13);
    CHECK(share.at(101) == 1);
    share.sample(102, 0);
    CHECK(share.at(102) == 0);
}

TEST_CASE("links: a further one is needed only when all are full and the node has CPUs for it") {
    std::vector<LinkLoad> links{{1, 12, 5, 0.7F}, {2, 12, 5, 0.9F}};
    REQUIRE(needs_further_link(links));
    SUBCASE("many processes that only compute") { links[0].guests = 100, links[0].busy = 0.1F; }
    SUBCASE("one process that only calls") { links[1].guests = 1; }
    SUBCASE("too few CPUs") { links.push_back(links[0]); }
    SUBCASE("no link") { links.clear(); }
    CHECK_FALSE(needs_further_link(links));
}

TEST_CASE("links: new programs spread, and migrants stay together until their link is full") {
    std::vector<LinkLoad> links{{1, 16, 9, 0.3F}, {2, 16, 3, 0.4F}};
    CHECK(choose_link(links, Newcomer::new_program) == 2);
    CHECK(choose_link(links, Newcomer::migrant) == 1);
    links[0].busy = 0.8F;
    CHECK(choose_link(links, Newcomer::migrant) == 2);
    CHECK(choose_link(links, Newcomer::relative) == 1);
    links[1].busy = 0.9F;
    CHECK(choose_link(links, Newcomer::migrant) == 2);
    CHECK_FALSE(choose_link({}, Newcomer::new_program));
}
