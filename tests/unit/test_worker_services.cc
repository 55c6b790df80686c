// The worker's services, without a Worker.
#include <doctest/doctest.h>
#include <sys/syscall.h>

#include "remote/links/home/grace_period.h"
#include "remote/links/home/one_way_calls.h"
#include "remote/process/records/worker_setup.h"
#include "tests/unit/link_pair.h"

using namespace omx;
using namespace std::chrono_literals;

namespace {

struct WorkerServices : LinkPair {
    WorkerSetup setup;
    Guests guests;
    Contents contents{link, std::nullopt};
    int shared_told = 0;
    HomeSession session{*loop, link};
    AbsentHome absent_home{*loop, 1s, {}};
    GracePeriod grace{{setup, *loop, link, session, absent_home}, [] {}};
    OneWayCalls one_way{*loop, link, guests, contents, {.tell_shared = [this](uint32_t) { shared_told++; }}};

    // A turn of the loop may end early without running a handler, because its wait can be interrupted.
    void run_until(const std::function<bool()>& is_done) {
        for (auto deadline = std::chrono::steady_clock::now() + 10s; !is_done();) {
            REQUIRE(std::chrono::steady_clock::now() < deadline);
            REQUIRE(loop->run_once(10'000'000));
        }
    }

    CallHead sent_call() {
        auto frame = sent(FrameType::call);
        CHECK(frame.id == 0);
        return peek_call(frame.body).value();
    }
};

}  // namespace

TEST_CASE_FIXTURE(WorkerServices, "without a grace period a closed link is the normal end of a job") {
    grace.link_broke({"closed", ECONNRESET});
    CHECK(session.is_over());
    CHECK(session.outcome().has_value());
}

TEST_CASE_FIXTURE(WorkerServices, "a protocol error ends the home session at once, and the first error counts") {
    setup.grace = 1h;
    grace.link_broke({"nonsense", EPROTO});
    session.link_ended({"later", ECONNRESET});
    CHECK(session.is_over());
    CHECK(session.outcome().error().what == "nonsense");
}

TEST_CASE_FIXTURE(WorkerServices, "a broken link ends the job after the grace period") {
    setup.grace = 1ms;
    grace.link_broke({"reset", ECONNRESET});
    CHECK(grace.is_running());
    CHECK_FALSE(session.is_over());
    run_until([&] { return session.is_over(); });
}

TEST_CASE_FIXTURE(WorkerServices, "one-way calls wait, and leave in order behind changes to shared files") {
    one_way.tell_later({HomeTid(5), SYS_lseek, {3, 100}});
    one_way.tell_later({HomeTid(5), SYS_close, {3}});
    CHECK(one_way.has_more_to_tell());
    CHECK(has_sent_nothing());
    one_way.tell_the_rest();
    CHECK(shared_told == 2);
    CHECK(sent_call().nr == SYS_lseek);
    CHECK(sent_call().nr == SYS_close);
    CHECK_FALSE(one_way.has_more_to_tell());
}

TEST_CASE_FIXTURE(WorkerServices, "a one-way call leaves by itself if no call follows") {
    one_way.tell_later({HomeTid(5), SYS_close, {3}});
    one_way.tell_in_time();
    run_until([&] { return !one_way.has_more_to_tell(); });
    CHECK(sent_call().args[0] == 3);
}

TEST_CASE_FIXTURE(WorkerServices, "an open outwaits earlier one-way calls, and then leaves with its last offset") {
    one_way.tell_later({HomeTid(5), SYS_close, {3}});
    one_way.tell_later({.tid = HomeTid(5), .nr = SYS_openat, .args = {}, .subject = 1, .patience = 2});
    for (uint64_t tick = 1; tick <= 3; tick++) {
        REQUIRE(one_way.has_more_to_tell());
        one_way.tell_latest({.tid = HomeTid(5), .nr = SYS_lseek, .args = {3, tick}, .subject = 1});
        one_way.tell_in_time();
        while (!loop->run_once().value()) continue;
        CHECK(shared_told == (tick < 3 ? 1 : 3));
    }
    CHECK(sent_call().nr == SYS_close);
    CHECK(sent_call().nr == SYS_openat);
    CHECK(sent_call().args[1] == 3);
}

TEST_CASE_FIXTURE(WorkerServices, "lookups that the node has answered are reported once, as a sum") {
    one_way.count_lookups(SYS_access);
    one_way.count_lookups(SYS_access, 4);
    one_way.tell_what_was_looked_up(HomeTid(5));
    auto counts = sent_call();
    CHECK(counts.args[0] == 5);
    CHECK(counts.args[1] == SYS_access);
    one_way.tell_what_was_looked_up(HomeTid(5));
    CHECK(has_sent_nothing());
}
