// Walks every order of the events that one deputy thread can get, with a model of the supervisor and the guest around
// its state machine. The model decides only by the machine's answers.
#include <doctest/doctest.h>
#include <sys/syscall.h>

#include <array>
#include <deque>
#include <map>
#include <set>

#include "protocol/syscalls/marshal_sizes.h"
#include "supervisor/process/state/deputy_call.h"
#include "tests/unit/violations.h"

using namespace omx;

namespace {

constexpr HomeTid kDeputyTid(7);
constexpr uint16_t kRestart = 512;
constexpr uint64_t kCalls = 2;
constexpr int kDisturbances = 4;

enum class Step : uint8_t {
    send,
    ask_ahead,
    give_back,
    deputy_runs,
    collect,
    signal,
    errand,
    step_aside,
    release_reply,
    begin_move,
    leave_call,
    abort_move,
    commit_move,
};

Bytes call_body(uint32_t nr, uint64_t number) {
    const marshal::CallHeader header{.tid = kDeputyTid.value, .nr = nr, .args = {number}};
    const auto bytes = std::as_bytes(std::span(&header, 1));
    return {bytes.begin(), bytes.end()};
}

// The guest makes the calls 0 and 1. The second sends a signal, so its reply is held. kCalls is a clone in advance.
class World {
public:
    World() { call_.prepare(), call_.become_ready(); }

    // False if the step cannot happen now.
    bool take(Step step) {
        if (call_.is_at_home()) return false;
        switch (step) {
            case Step::send:
                return !is_moving_ && !awaited_ && !clone_id_ && next_ < kCalls && (send(), true);
            case Step::ask_ahead:
                return !is_moving_ && !awaited_ && !has_asked_ahead_ && !has_left_call() && (ask_ahead(), true);
            case Step::give_back:
                return clone_id_ && (call_.give_back(std::exchange(clone_id_, 0)), true);
            case Step::deputy_runs:
                return call_.is_posted() && !is_done_ && (run(), true);
            case Step::collect:
                return call_.is_posted() && is_done_ && (collect(), true);
            case Step::signal:
                return !is_moving_ && (may_be_left() || call_.aside()) && disturbs() && (signal(), true);
            case Step::errand:
                return call_.readiness_to_move() == DeputyCall::Readiness::free && !call_.queued() && disturbs() &&
                       (post_errand(), true);
            case Step::step_aside:
                return !is_moving_ && may_be_left() && disturbs() && (step_aside(), true);
            case Step::release_reply:
                return call_.holds_reply() && (call_.release_reply(), answer(0), start_next(), true);
            case Step::begin_move:
                return !is_moving_ && !clone_id_ && disturbs() && (begin_move(), true);
            case Step::leave_call:
                return is_moving_ && may_be_left() && (call_.interrupt(kRestart), is_done_ = true);
            case Step::abort_move:
                return is_moving_ && call_.readiness_to_move() != DeputyCall::Readiness::busy && (abort_move(), true);
            case Step::commit_move:
                return is_moving_ && call_.readiness_to_move() == DeputyCall::Readiness::free && (commit(), true);
        }
        return false;
    }

    void check() const {
        for (uint64_t number = 0; number < kCalls; number++) {
            REQUIRE(made_.at(number) <= 1);
            if (number < next_) REQUIRE(made_.at(number) == 1);
        }
        REQUIRE(made_[kCalls] <= 1);
    }

    // Nothing more can happen, so nothing may be left over.
    void check_end() const {
        REQUIRE((next_ == kCalls || call_.is_at_home()));
        if (next_ < kCalls) REQUIRE(made_.at(next_) == 0);  // The program makes it at home.
        REQUIRE_FALSE((call_.active() || call_.queued() || call_.aside() || call_.kept() || call_.holds_reply()));
    }

    [[nodiscard]] std::string key() const {
        const auto describe = [&](const ActiveCall* active) {
            if (!active) return std::string("-");
            return fmt::format("{}{}{}{}{}{}", active->call.nr, active->from.ours(), active->from.id == awaited_,
                               active->restart, active->made_again, active->in_vain);
        };
        const auto* kept = call_.kept();
        return fmt::format(
            "{} {} {} {} {} {} {}{}{} {} {}{}{}{}{} {}", std::to_underlying(call_.state()), describe(call_.active()),
            describe(call_.aside()), call_.queued() ? peek_call(View(call_.queued()->body))->nr + 1 : 0,
            kept ? kept->restart + 1 + kept->made_again : 0, call_.holds_reply(), made_[0], made_[1], made_[2], next_,
            awaited_ != 0, clone_id_ != 0, has_asked_ahead_, is_moving_, is_done_, disturbances_);
    }

private:
    bool disturbs() { return disturbances_++ < kDisturbances; }
    [[nodiscard]] bool has_left_call() const { return call_.has_guest_call() || call_.kept(); }
    [[nodiscard]] bool may_be_left() const {
        return call_.runs_guest_call() && !is_done_ && call_.active()->call.nr != SYS_clone;
    }

    void send() { arrive(awaited_ = ++last_id_, next_ == 0 ? SYS_read : SYS_kill, next_); }
    void ask_ahead() { has_asked_ahead_ = true, arrive(clone_id_ = ++last_id_, SYS_clone, kCalls); }

    void arrive(uint64_t id, uint32_t nr, uint64_t number) {
        const auto body = call_body(nr, number);
        const auto repetition = call_.recognise(*peek_call(View(body)), {id}, is_moving_);
        REQUIRE(repetition != DeputyCall::Repetition::handler);
        if (repetition == DeputyCall::Repetition::finished) call_.take_kept(), hear(id, 0);
        if (repetition != DeputyCall::Repetition::none) return;
        const auto admission = call_.admission(nr, false);
        REQUIRE(admission != DeputyCall::Admission::conflict);
        if (admission == DeputyCall::Admission::start) start({{id}, body});
        if (admission == DeputyCall::Admission::queue) call_.queue({id}, View(body));
    }

    void start(const QueuedCall& queued) {
        call_.begin(call_without_buffers(*peek_call(View(queued.body)), queued.from));
        post();
    }
    void post() { call_.post(0), is_done_ = false; }
    void post_errand() { call_.begin_errand(), post(); }

    void run() {
        if (call_.has_guest_call()) made_.at(call_.active()->call.guest[0])++;
        is_done_ = true;
    }

    void collect() {
        call_.finish();
        const auto* active = call_.active();
        if (call_.has_errand())
            call_.end_errand();
        else if (active->call.nr == SYS_clone)
            call_.answer();
        else if (is_moving_ || active->made_again)
            call_.keep({.restart = active->restart});
        else if (active->call.nr == SYS_kill && !active->restart)
            return call_.hold_reply({});
        else
            answer(active->restart);
        start_next();
    }

    void start_next() {
        if (is_moving_ || !call_.is_idle()) return;
        if (call_.queued())
            start(call_.take_queued());
        else if (call_.aside())
            call_.take_up(), post();
    }

    void answer(uint16_t restart) { hear(call_.answer().from.id, restart); }

    // Each request is answered once, and only while the guest waits for it.
    void hear(uint64_t id, uint16_t restart) {
        REQUIRE(id == std::exchange(awaited_, 0));
        if (!restart) next_++;
    }

    void signal() {
        if (call_.aside()) return answer(call_.aside()->restart);
        call_.interrupt(kRestart);
        is_done_ = true;
        if (!call_.active()->made_again) answer(kRestart);
    }

    void step_aside() {
        if (call_.active()->made_again) return;  // The supervisor has only the guest's word for such a call.
        call_.step_aside({}, kRestart);
        post_errand();
    }

    void begin_move() {
        is_moving_ = true;
        if (call_.is_idle() && call_.has_guest_call()) call_.keep({});
        if (call_.aside()) call_.keep({.restart = kRestart});
    }

    void abort_move() {
        is_moving_ = false;
        call_.drop_queued();
        if (call_.is_posted()) call_.outlive_migration();
        if (const auto* kept = call_.kept(); kept && !kept->made_again)
            hear(kept->id, kept->restart), call_.take_kept();
        awaited_ = 0;  // A guest without a reply repeats its call.
    }

    void commit() {
        call_.drop_queued();
        if (const auto kept = call_.take_kept(); kept && !kept->restart) next_++;
        call_.begin_errand();  // Its last operations.
        call_.post(0);
        call_.run_at_home();
    }

    DeputyCall call_{kDeputyTid};
    std::array<int, kCalls + 1> made_{};
    uint64_t next_ = 0, last_id_ = 0, awaited_ = 0, clone_id_ = 0;
    bool has_asked_ahead_ = false, is_moving_ = false, is_done_ = false;
    int disturbances_ = 0;
};

// A state machine cannot be copied, so each state is reached by replaying its steps.
bool replay(World& world, const std::vector<Step>& steps) {
    return std::ranges::all_of(steps, [&](Step step) { return world.take(step); });
}

}  // namespace

TEST_CASE("in every order of events a deputy makes each call once and answers it once") {
    std::set<std::string> seen;
    std::set<Step> taken;
    for (std::deque<std::vector<Step>> open(1); !open.empty(); open.pop_front()) {
        bool is_end = true;
        for (uint8_t step = 0; step <= std::to_underlying(Step::commit_move); step++) {
            auto steps = open.front();
            steps.push_back(static_cast<Step>(step));
            std::string order;
            for (auto each : steps) order += fmt::format("{} ", std::to_underlying(each));
            CAPTURE(order);
            const Violations violations;
            World world;
            if (!replay(world, steps)) continue;
            is_end = false;
            REQUIRE(violations.count() == 0);
            world.check();
            taken.insert(steps.back());
            if (seen.insert(world.key()).second) open.push_back(steps);
        }
        World world;
        if (is_end && replay(world, open.front())) world.check_end();
    }
    CHECK(taken.size() == std::to_underlying(Step::commit_move) + 1U);
    CHECK(seen.size() > 500);
}

TEST_CASE("a thread makes only the transitions of its diagram, and an ended one makes none") {
    using enum DeputyCall::State;
    const std::map<DeputyCall::State, void (DeputyCall::*)()> events{{preparing, &DeputyCall::prepare},
                                                                     {idle, &DeputyCall::become_ready},
                                                                     {home, &DeputyCall::run_at_home},
                                                                     {resting, &DeputyCall::rest},
                                                                     {ended, &DeputyCall::end}};
    const std::set<std::pair<DeputyCall::State, DeputyCall::State>> edges{
        {preparing, idle}, {preparing, home},    {preparing, resting}, {home, home},   {home, resting},
        {home, preparing}, {resting, preparing}, {resting, idle},      {resting, home}};
    for (const auto& [from, reach] : events) {
        for (const auto& [to, event] : events) {
            DeputyCall call(kDeputyTid);
            if (from != preparing) call.prepare();
            (call.*reach)();
            const Violations violations;
            (call.*event)();
            CHECK((violations.count() == 0) == (to == ended || edges.contains({from, to})));
            CHECK(call.state() == (from == ended ? ended : to));
        }
    }
}

TEST_CASE("an errand that would displace a guest's call is a violation") {
    DeputyCall call(kDeputyTid);
    call.become_ready();
    call.begin(call_without_buffers({kDeputyTid, SYS_read}, {1}));
    const Violations violations;
    call.begin_errand();
    CHECK(violations.count() == 1);
}

TEST_CASE("a thread has one queued call at most, and only a clone may be asked for again") {
    DeputyCall call(kDeputyTid);
    call.prepare();
    CHECK(call.admission(SYS_read, false) == DeputyCall::Admission::queue);
    call.queue({1}, View(call_body(SYS_clone, 0)));
    CHECK(call.admission(SYS_clone, false) == DeputyCall::Admission::retry);
    CHECK(call.admission(SYS_read, false) == DeputyCall::Admission::conflict);
}

TEST_CASE("a handler's call is told apart from the repetition of the call that it has interrupted") {
    DeputyCall call(kDeputyTid);
    call.become_ready();
    call.begin(call_without_buffers({kDeputyTid, SYS_read, {3}}, {1}));
    call.post(SYS_read);
    call.outlive_migration();
    CHECK(call.recognise({kDeputyTid, SYS_read, {4}}, {2}, false) == DeputyCall::Repetition::handler);
    CHECK(call.recognise({kDeputyTid, SYS_read, {3}}, {3}, false) == DeputyCall::Repetition::running);
    call.finish();
    CHECK(call.answer().from.id == 3);
}
