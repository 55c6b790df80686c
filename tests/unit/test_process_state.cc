// Walks all states that a process's events can reach, and requests every operation in each. What must and must not be
// permitted is stated here without the table.
#include <doctest/doctest.h>

#include <csignal>
#include <functional>
#include <set>

#include "supervisor/process/state/process_state.h"
#include "tests/unit/violations.h"

using namespace omx;

namespace {

using Life = ProcessState;

struct LifeEvent {
    std::string_view name;
    std::function<bool(const Life&)> can_happen;
    std::function<void(Life&)> happen;
};

auto when_permitted(Operation operation) {
    return [operation](const Life& s) { return s.may_begin(operation, {}) == Permission::yes; };
}

auto during(auto... activities) {
    return [=](const Life& s) { return ((s.activity() == activities) || ...); };
}

std::vector<LifeEvent> life_events() {
    using enum Activity;
    auto ever = [](const Life&) { return true; };
    auto begin = [](MigrationKind kind) { return [kind](Life& s) { s.begin_migration(kind); }; };
    auto exec = [](Life& s) {
        s.begin_program(), s.end_migration();
        if (s.is_recovering()) s.relocate(false), s.end_recovery();
    };
    return {
        {"leave", when_permitted(Operation::leave), begin(MigrationKind::outgoing)},
        {"recall", when_permitted(Operation::recall), begin(MigrationKind::incoming)},
        {"relay", when_permitted(Operation::relay), begin(MigrationKind::relay)},
        {"checkpoint", when_permitted(Operation::checkpoint), begin(MigrationKind::checkpoint)},
        {"recover", when_permitted(Operation::recover), &Life::begin_recovery},
        {"hand over", when_permitted(Operation::hand_over), &Life::begin_handover},
        {"arrive", during(leaving), [](Life& s) { s.forget_guest(), s.relocate(true), s.end_migration(); }},
        {"stay home", during(leaving), begin(MigrationKind::incoming)},
        {"commit", during(returning), [](Life& s) { s.relocate(false), s.forget_guest(); }},
        {"end", during(returning, relaying, checkpointing, recovering), &Life::end_migration},
        {"restore", during(recovering),
         [](Life& s) { s.begin_migration(MigrationKind::incoming), s.relocate(false), s.end_recovery(); }},
        {"pass deputy", during(relaying), &Life::begin_handover},
        {"take back", during(handing_over), &Life::end_handover},
        {"call execve", during(away), &Life::begin_exec},
        {"exec", [](const Life& s) { return !s.is_remote() || s.is_in_exec() != s.is_handing_over(); }, exec},
        {"start at home", during(starting), [](Life& s) { s.forget_guest(), s.relocate(false), s.run_program(); }},
        {"start on node", [](const Life& s) { return s.activity() == starting && !s.is_handing_over(); },
         [](Life& s) { s.relocate(true), s.run_program(); }},
        {"core signal", &Life::has_guest, &Life::on_core_signal_sent},
        {"dump core", during(home), [](Life& s) { s.dump_core(SIGQUIT); }},
        {"fatal signal", &Life::has_guest, [](Life& s) { s.hold_thread({HomeTid(1), SIGTERM}); }},
        {"guest gone", &Life::has_guest, &Life::on_guest_gone},
        {"exit", ever, &Life::begin_exit},
        {"want home", ever, [](Life& s) { s.want_home(Cause::asked); }},
        {"want onward", during(away), [](Life& s) { s.set_goal(Goal::other_node); }},
        {"want detach", ever, [](Life& s) { s.want_detach(); }},
    };
}

bool must_be_permitted(Operation operation, const Life& s, const Ties& ties) {
    using enum Activity;
    bool lives = s.exit_stage() <= ExitStage::signalled, is_guest = lives && s.activity() == away;
    switch (operation) {
        // A second start beside that of a new program crashes the supervisor, and a process that dumps core never
        // stops.
        case Operation::leave:
        case Operation::hand_over:
            return lives && s.activity() == home && !s.is_to_detach() && !ties.borrows_memory && !ties.is_stranded;
        case Operation::recall:
            return is_guest;
        case Operation::relay:
            return is_guest && !s.is_wanted_home() && !s.is_to_detach() && !ties.is_precopying;
        case Operation::checkpoint:
            return is_guest && s.exit_stage() == ExitStage::none && s.goal() == Goal::none && !s.is_in_exec() &&
                   !ties.is_forking && !ties.is_precopying;
        case Operation::recover:
            return lives && s.is_remote() && during(away, returning, relaying, checkpointing)(s);
        case Operation::detach:
            return !s.is_remote() && during(home, starting, handing_over)(s) && !ties.borrows_memory;
    }
    return false;
}

void request_every_operation(const Life& s) {
    for (int number = 0; number <= std::to_underlying(Operation::detach); number++) {
        for (unsigned bits = 0; bits < 16; bits++) {
            const Ties ties{(bits & 1) != 0, (bits & 2) != 0, (bits & 4) != 0, (bits & 8) != 0};
            auto operation = static_cast<Operation>(number);
            auto answer = s.may_begin(operation, ties);
            // Nothing may wait for a process that ends, and a refusal has its sentence.
            bool is_right = (answer == Permission::yes) == must_be_permitted(operation, s, ties) &&
                            (!s.is_ending() || operation == Operation::detach || is_refusal(answer)) &&
                            explain(answer).empty() == (answer == Permission::yes);
            if (!is_right)
                FAIL("operation ", number, " with ties ", bits, " gets '", std::string(explain(answer)), "'");
        }
    }
}

}  // namespace

TEST_CASE("every operation gets the right answer in every state of a process") {
    auto key_of = [](const Life& s) {
        return std::tuple(s.activity(), s.exit_stage(), s.goal(), s.is_remote(), s.is_in_exec(), s.is_to_detach(),
                          s.is_handing_over(), s.is_guest_gone());
    };
    Agenda agenda;
    std::deque<std::pair<Life, std::string>> open{{Life(HomePid(1), agenda), ""}};
    std::set seen{key_of(open.front().first)};
    std::set<Activity> activities;
    std::set<ExitStage> stages;
    for (const auto events = life_events(); !open.empty(); open.pop_front()) {
        const auto& state = open.front().first;
        const auto& path = open.front().second;
        CAPTURE(path);
        request_every_operation(state);
        activities.insert(state.activity()), stages.insert(state.exit_stage());
        for (const auto& event : events) {
            if (!event.can_happen(state)) continue;
            auto next = state;
            const Violations violations;
            event.happen(next);
            if (violations.count()) FAIL("the diagram lacks the transition of '", std::string(event.name), "'");
            if (seen.insert(key_of(next)).second) open.emplace_back(next, path + std::string(event.name) + ", ");
        }
    }
    CHECK(activities.size() == kActivityNames.size());
    CHECK(stages.size() == kExitStageNames.size());
}

TEST_CASE("a transition that the diagram of a process lacks is a violation") {
    Agenda agenda;
    Life state(HomePid(1), agenda);
    const Violations violations;
    state.begin_migration(MigrationKind::checkpoint);
    CHECK(violations.count() == 1);
}

TEST_CASE("a goal that has to wait is pursued again when the guest runs") {
    Agenda agenda;
    Life state(HomePid(1), agenda);
    state.relocate(true);
    state.begin_migration(MigrationKind::checkpoint);
    state.want_home("a reason"), state.want_home("a later reason");
    CHECK(state.may_begin(Operation::recall, {}) == Permission::later);
    CHECK(state.take_step());
    CHECK_FALSE(state.take_step());
    agenda.clear();
    state.end_migration();
    CHECK(agenda == Agenda{HomePid(1)});
    CHECK(state.take_step().value_or(DriverStep{Next::collect}).kind == Next::pursue_goal);
    CHECK(state.reason_for_return().text == "a later reason");
}

TEST_CASE("the phrases of released peers become causes, and a cause survives a prefix") {
    CHECK(Reason::from_peer("it was asked to come home").cause == Cause::asked);
    CHECK(Reason::from_peer("it shares memory with 7: it was asked to come home").cause == Cause::other);
    CHECK(Reason::from_peer("clone(): the node's limit of processes is reached").cause == Cause::too_many_processes);
    CHECK(Reason("it was asked to come home").cause == Cause::other);
    CHECK(Reason(Cause::reads_clock).with_prefix("it can't leave: ").cause == Cause::reads_clock);
}
