// The steps are taken by the tests, so no time passes.
#include "supervisor/links/node/silence_watch.h"
#include "tests/unit/link_pair.h"

using namespace omx;

namespace {

struct Watched : LinkPair {
    using enum SilenceWatch::Interest;
    SilenceWatch::Interest interest = urgent;
    bool is_broken = false;
    int silences = 0, ends_of_silence = 0;
    SilenceWatch watch{*loop,
                       link,
                       {[this] { return interest; }, [this] { return is_broken; }, [this](auto) { silences++; },
                        [this] { ends_of_silence++; }}};

    void pass(std::chrono::milliseconds time) {
        for (auto steps = time / SilenceWatch::kStep; steps > 0; steps--) watch.step();
    }
    void answer() {
        peer.send(FrameType::pong, 0, sent(FrameType::ping).body);
        REQUIRE(link.receive_wait(10'000));
        CHECK(watch.on_answer());
    }
};

}  // namespace

TEST_CASE_FIXTURE(Watched, "a node that takes a probe has longer to answer it, and gets no second one") {
    watch.expect_answer();
    pass(SilenceWatch::kDelivered - SilenceWatch::kStep);
    CHECK_FALSE(watch.is_silent());
    watch.step();
    CHECK(watch.is_silent());
    CHECK(silences == 1);
    answer();
    CHECK(has_sent_nothing());
    CHECK_FALSE(watch.is_silent());
    watch.step();
    CHECK(ends_of_silence == 1);
    CHECK_FALSE(watch.on_answer());
}

TEST_CASE_FIXTURE(Watched, "a broken link is silent after a second, until it is reconnected") {
    is_broken = true;
    watch.expect_answer();
    pass(SilenceWatch::kUndelivered);
    CHECK(watch.is_silent());
    watch.on_reconnection();
    CHECK_FALSE(watch.is_silent());
}

TEST_CASE_FIXTURE(Watched, "an answer that the supervisor has not read yet is no silence") {
    watch.expect_answer();
    peer.send(FrameType::seen, 0, View());
    pass(2 * SilenceWatch::kDelivered);
    CHECK(silences == 0);
}

TEST_CASE_FIXTURE(Watched, "a link that is down is not probed") {
    interest = none;
    watch.expect_answer();
    pass(2 * SilenceWatch::kDelivered);
    CHECK(has_sent_nothing());
    CHECK(silences == 0);
}

TEST_CASE_FIXTURE(Watched, "the length of a silence counts from the last answer") {
    watch.expect_answer();
    pass(SilenceWatch::kDelivered);
    answer();
    CHECK(watch.length().count() == 0);
    watch.step();
    pass(SilenceWatch::kUndelivered);
    CHECK(watch.length() == SilenceWatch::kUndelivered);
}

TEST_CASE_FIXTURE(Watched, "the answer to an earlier probe is no receipt") {
    watch.expect_answer();
    watch.step();
    watch.ask_for_receipt();
    answer();
    CHECK(watch.awaits_receipt());
    answer();
    CHECK_FALSE(watch.awaits_receipt());
}
