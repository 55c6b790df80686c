#include <doctest/doctest.h>

#include "remote/forwarding/syscalls/empty_polls.h"
#include "remote/forwarding/syscalls/wait_credit.h"

using namespace omx;
using namespace std::chrono_literals;

namespace {

struct PollingGuest {
    EmptyPolls polls;
    EmptyPolls::Time now{1h};

    bool asks_home(uint64_t question, std::chrono::microseconds work = 10us) {
        now += work;
        if (polls.is_known_empty(HomeTid(1), {question}, now)) return false;
        REQUIRE(polls.on_empty_reply(HomeTid(1), now += 100us));
        return true;
    }
    int round_trips_in(std::chrono::milliseconds time, uint64_t questions = 1) {
        int count = 0;
        for (auto end = now + time; now < end;)
            for (uint64_t question = 0; question < questions; question++) count += asks_home(question);
        return count;
    }
};

}  // namespace

TEST_CASE("a long spin costs a hundred round trips a second for each poll") {
    for (int questions : {1, 3}) {
        PollingGuest guest;
        guest.round_trips_in(100ms, questions);
        CHECK(guest.round_trips_in(1s, questions) == doctest::Approx(100 * questions).epsilon(0.05));
    }
}

TEST_CASE("a short spin notices an event soon") {
    PollingGuest guest;
    guest.round_trips_in(3ms);
    CHECK(guest.round_trips_in(1ms) > 0);
}

TEST_CASE("a poll after a piece of work is always forwarded") {
    PollingGuest guest;
    guest.round_trips_in(100ms);
    for (int i = 0; i < 20; i++) CHECK(guest.asks_home(0, 300us));
}

TEST_CASE("a new poll is forwarded, and outdates the answers to others") {
    PollingGuest guest;
    guest.round_trips_in(100ms);
    CHECK(guest.asks_home(1));
    CHECK(guest.asks_home(0));
    CHECK_FALSE(guest.asks_home(1));
    CHECK_FALSE(guest.polls.on_empty_reply(HomeTid(2), guest.now));
}

TEST_CASE("a reply that has crossed news is not repeated") {
    PollingGuest guest;
    guest.round_trips_in(100ms);
    REQUIRE_FALSE(guest.polls.is_known_empty(HomeTid(1), {1}, guest.now));
    guest.polls.outdate();
    CHECK_FALSE(guest.polls.on_empty_reply(HomeTid(1), guest.now));
    CHECK(guest.asks_home(0));
}

TEST_CASE("spinning counts as a wait only in a process that computes after its events") {
    WaitCredit credit;
    WaitCredit::Time now{1h};
    auto waits_for = [&](std::chrono::milliseconds time) {
        bool waits = true;
        for (auto end = now + time; now < end;) waits &= credit.on_call(now += 10us, true);
        return waits;
    };
    credit.on_reply(now, true);
    CHECK_FALSE(waits_for(1ms));
    credit.on_call(now += 80ms, false);
    CHECK_FALSE(waits_for(1ms));

    credit.on_reply(now, true);
    credit.on_call(now += 80ms, false);
    CHECK(waits_for(200ms));
    CHECK_FALSE(waits_for(50ms));
}
