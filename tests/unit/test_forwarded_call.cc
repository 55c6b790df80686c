#include <doctest/doctest.h>
#include <sys/syscall.h>

#include <vector>

#include "remote/process/state/forwarded_call.h"
#include "tests/unit/violations.h"

using namespace omx;

namespace {

enum class NodeStep : uint8_t { send, home_makes_it, reply, freeze, rest, abort, commit };

// A guest thread with two calls to make, a worker that may move it twice, and home.
struct NodeWorld {
    ForwardedCall call{HomeTid(7)};
    uint32_t nr = 0;
    uint64_t last_id = 0, at_home = 0, on_the_link = 0;
    int made = 0, results = 0, moves = 0;
    bool is_moving = false, has_left = false;

    bool take(NodeStep step) {
        if (has_left) return false;
        switch (step) {
            case NodeStep::send:
                if (is_moving || call.is_pending() || results == 2) return false;
                call.send({.id = at_home = ++last_id, .notification = 1, .nr = nr});
                return true;
            case NodeStep::home_makes_it:
                return at_home && (made++, on_the_link = std::exchange(at_home, 0), true);
            case NodeStep::reply:
                return on_the_link && (hear(std::exchange(on_the_link, 0)), true);
            case NodeStep::freeze:
                if (is_moving || moves++ == 2) return false;
                if (call.may_be_left()) call.leave();
                return is_moving = true;
            case NodeStep::rest:
                return is_moving && !call.is_at_rest() && (call.was_left() || !call.is_pending()) &&
                       (call.rest(), true);
            case NodeStep::abort:  // Home answers first, and the link keeps that order.
                if (!call.is_at_rest() || at_home || on_the_link) return false;
                results += call.kept_reply().has_value();
                call.resume();
                is_moving = false;
                return true;
            case NodeStep::commit:  // Replies that were sent before have arrived.
                if (!call.is_at_rest() || on_the_link) return false;
                REQUIRE(call.left_unanswered() == at_home);
                made += at_home != 0;
                results += call.kept_reply().has_value() + (call.left_unanswered() != 0);
                return has_left = true;
        }
        return false;
    }

    void hear(uint64_t id) {
        REQUIRE(call.awaits(id));
        call.end();
        if (call.was_left())
            call.keep_reply({});
        else
            results++;
    }
};

int count_orders(const NodeWorld& start) {
    int orders = 0;
    for (std::vector<NodeWorld> open{start}; !open.empty();) {
        const NodeWorld world = open.back();
        open.pop_back();
        const size_t before = open.size();
        for (uint8_t step = 0; step <= std::to_underlying(NodeStep::commit); step++) {
            NodeWorld next = world;
            const Violations violations;
            if (!next.take(static_cast<NodeStep>(step))) continue;
            REQUIRE(violations.count() == 0);
            REQUIRE((next.results <= next.made && next.made <= next.results + 1));
            open.push_back(next);
        }
        if (open.size() > before) continue;
        orders++;
        REQUIRE(world.made == world.results);
        REQUIRE((world.has_left || world.results == 2));
    }
    return orders;
}

}  // namespace

TEST_CASE("in every order of events a guest gets one result for each call that home has made") {
    CHECK(count_orders({.nr = SYS_read}) > 100);
    CHECK(count_orders({.nr = SYS_clone}) > 20);
}

TEST_CASE("a thread cannot leave a call that has a part on the node, nor make two at once") {
    ForwardedCall call(HomeTid(7));
    call.send({.id = 1, .notification = 1, .nr = SYS_setrlimit, .both = true});
    CHECK_FALSE(call.may_be_left());
    const Violations violations;
    call.send({.id = 2, .notification = 1, .nr = SYS_read});
    CHECK(violations.count() == 1);
}
