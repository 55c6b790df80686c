#include <doctest/doctest.h>

#include "policy/cluster/task_queue.h"
#include "supervisor/base/counters/link_times.h"

using namespace omx;

namespace {

constexpr float kGb = 1e9F;
constexpr ProcessUsage kComputing{1, 1, 1};

struct QueueBench {
    std::deque<NodeFit> fits;
    std::vector<Site> sites{{.id = 1}};
    JobMemory memory{8 * kGb, 8 * kGb};
    std::vector<NodeId> barred;
    ProcessHistory history;
    RunningTasks running;
    TaskQueue queue{running};
    TaskRequest task{.shape = 1, .run = {1}, .is_known = true};
    std::vector<int32_t> begun;
    double now = 100;

    void add_node(const std::string& name, Site site) {
        site.id = sites.size() + 1;
        site.fit = &fits.emplace_back(NodeFit{.name = name});
        sites.push_back(site);
    }
    void widen() {
        task.is_wide = true;
        sites[kHomeSite].cpus = 8;
    }
    void need(float bytes) { task.usual_bytes = task.run.memory_bytes = bytes; }
    // A letter for each verdict: the node's, h for home, w for a wait, and ! for a start without room.
    std::string tell(TaskNews news, ClientId job = 1) {
        news.memory = memory;
        queue.on_news(job, 0, news, barred, now);
        std::string said;
        auto measured = sites;
        measured[kHomeSite].served = running.service();
        for (const auto& [id, verdict, plan, request] : queue.serve(measured, now)) {
            if (!verdict.waits) begun.push_back(verdict.pid);
            said += plan.target ? sites[plan.target].fit->name[0] : verdict.waits ? 'w' : verdict.overfills ? '!' : 'h';
        }
        return said;
    }
    std::string start(int count, ClientId job = 1) {
        std::string said;
        for (; count > 0; count--) task.pid++, said += tell({.requests = {task}}, job);
        return said;
    }
    std::string run_for(int seconds, ProcessUsage usage, float bytes, ProcessDetail detail = {}) {
        std::string said;
        for (; seconds > 0; seconds--) {
            Report report;
            ReportDetails details;
            for (auto pid : begun) {
                report.processes.push_back({.pid = pid, .measured = true, .usage = usage, .memory_bytes = bytes});
                details.processes.emplace_back(detail).pid = pid;
            }
            history.update(9, report, ++now);
            history.note_details(9, details);
            running.observe(history, sites, now);
            memory.available = std::max(0.0F, memory.total - bytes * static_cast<float>(begun.size()));
            said += tell({});
        }
        return said;
    }
};

float balance_after(StayAccount& account, int reports, ProcessUsage usage, ProcessDetail detail = {}) {
    for (; reports > 0; reports--) {
        account.note_usage(usage, 1, 0.4F);
        account.note_detail(detail);
        account.settle({.load = 1}, {.load = 1, .round_trip_s = 1e-4F});
    }
    return account.balance_s();
}

}  // namespace

TEST_CASE("the start-up of an added worker is free, also after an exec, but its later calls count") {
    const ProcessUsage calling{.demand = 0.1F, .cpu = 0.1F, .calls = 8000};
    auto usual = StayAccount::of_new_program(0), added = StayAccount::of_added_worker().for_next_program();
    CHECK(balance_after(usual, 4, calling) < 0);
    CHECK(balance_after(added, 4, calling) > 0);
    CHECK(balance_after(added, 8, calling) < 0);
}

TEST_CASE_FIXTURE(QueueBench, "tasks go to few nodes, and only to the free CPUs of a node that its users need") {
    add_node("small", {.cpus = 2});
    add_node("big", {.cpus = 6});
    add_node("used", {.cpus = 4, .load = 3, .outside = 3});
    SUBCASE("any node") {
        CHECK(start(5) == "hbbbb");
        CHECK(start(5, 2) == "bbuss");
        CHECK_FALSE(start(50).contains('u'));
    }
    SUBCASE("rules and bars") {
        task.rules.denied = {"used"};
        barred = {sites[2].id};
        CHECK(start(3) == "hss");
    }
    SUBCASE("home keeps its processes") {
        sites[kHomeSite].keeps_processes = true;
        CHECK(start(3) == "hhh");
    }
    SUBCASE("its own load does not drive a job away") {
        REQUIRE(start(7) == "hbbbbbb");
        sites[2].load = 6;
        tell({.ended = {2}});
        CHECK(start(1) == "b");
    }
    SUBCASE("a loss keeps that kind at home for a while") {
        queue.note_loss(task.kind, now);
        CHECK(start(2) == "hh");
        now += 5;
        CHECK(start(1) == "b");
    }
}

TEST_CASE_FIXTURE(QueueBench, "the idle workers of a wide pool take one CPU each, on every machine") {
    add_node("some", {.cpus = 3});
    add_node("other", {.cpus = 2});
    widen();
    sites[kHomeSite].cpus = 2;
    auto start_idle = [this](int count) {
        std::string said;
        for (; count > 0; count--) {
            said += start(1);
            said += tell({.asleep = {task.pid}});
        }
        std::ranges::sort(said);
        return said;
    };
    SUBCASE("known") { CHECK(start_idle(7) == "hhoosss"); }
    SUBCASE("unknown") {
        task.is_known = false;
        task.run = {};
        CHECK(start_idle(7) == "hhoosss");
    }
    SUBCASE("a node is slower than a shared CPU at home") {
        sites[1].speed = 0.2F;
        barred = {sites[2].id};
        CHECK(start_idle(5) == "hhsss");
    }
    SUBCASE("no node can take them") {
        barred = {sites[1].id, sites[2].id};
        CHECK(start_idle(4) == "hhhh");
    }
    SUBCASE("not wide") {
        task.is_wide = false;
        CHECK(start_idle(4) == "hhhh");
    }
}

TEST_CASE_FIXTURE(QueueBench, "the tasks of all jobs wait until a machine has memory for them") {
    add_node("node", {.cpus = 8, .memory = {5 * kGb}});
    task.is_stated = true;
    need(3 * kGb);
    CHECK(start(3) == "hnh");
    CHECK(start(1, 2) == "w");
    CHECK(queue.why_waiting(4).contains("2861 MiB of memory"));
    CHECK(tell({.ended = {2}}, 2).empty());
    CHECK(tell({.ended = {2}}) == "n");
}

TEST_CASE_FIXTURE(QueueBench, "no task of a plain job waits for a guessed size") {
    REQUIRE(start(1) == "h");
    run_for(2, kComputing, 5 * kGb);
    need(5 * kGb);
    CHECK(start(2) == "hh");
    CHECK(start(1, 2) == "h");
}

TEST_CASE_FIXTURE(QueueBench, "a task begins without room only if the others may be waiting for it") {
    widen();
    need(3 * kGb);
    REQUIRE(start(3) == "hhw");
    SUBCASE("they compute") { CHECK(run_for(3600, kComputing, 3 * kGb).empty()); }
    SUBCASE("they are stopped") {
        CHECK(run_for(50, {}, 3 * kGb, {.is_stopped = true}).empty());
        CHECK(run_for(20, {}, 3 * kGb, {.is_stopped = true}) == "!");
    }
    SUBCASE("they are blocked") { CHECK(run_for(6, {}, 3 * kGb) == "!"); }
    SUBCASE("they sleep for a set time") {
        CHECK(run_for(50, {}, 3 * kGb, {.awaits_clock = true}).empty());
        CHECK(run_for(20, {}, 3 * kGb, {.awaits_clock = true}) == "!");
    }
    SUBCASE("they spin, and the forecast was too large") { CHECK(run_for(25, kComputing, kGb) == "h"); }
}

TEST_CASE_FIXTURE(QueueBench, "tasks with a given need that spin get the swap space that they would use natively") {
    need(3 * kGb);
    task.is_stated = true;
    REQUIRE(start(3) == "hhw");
    memory.free_swap = 2 * kGb;
    CHECK(run_for(700, kComputing, 3 * kGb) == "h");
}

TEST_CASE_FIXTURE(QueueBench, "a stopped bystander holds up no task, and a suspended task stays in the queue") {
    need(5 * kGb);
    task.is_stated = true;
    REQUIRE(start(1) == "h");
    task.kind++;
    REQUIRE(start(1) == "w");
    SUBCASE("another program is stopped") { CHECK(run_for(6, {}, 5 * kGb, {.is_stopped = true}) == "!"); }
    SUBCASE("the whole job is suspended") {
        task.is_suspended = true;
        tell({.requests = {task}});
        CHECK(run_for(3600, {}, 5 * kGb, {.is_stopped = true}).empty());
        task.is_suspended = false;
        CHECK(tell({.requests = {task}}).empty());
        CHECK(run_for(60, kComputing, 5 * kGb).empty());
    }
}

TEST_CASE_FIXTURE(QueueBench, "the stages of a pipeline share one given need") {
    need(5 * kGb);
    task.is_stated = true;
    struct Stage {
        uint64_t kind, input, output;
    };
    auto start_all = [&](std::initializer_list<Stage> stages) {
        std::string said;
        for (auto [kind, input, output] : stages) task.kind = kind, task.pipes = {input, output}, said += start(1);
        return said;
    };
    SUBCASE("in any order, for as long as one of them runs") {
        CHECK(start_all({{2, 10, 11}, {1, 0, 10}, {3, 11, 0}}) == "hhh");
        CHECK(start_all({{2, 30, 0}, {2, 20, 0}}) == "ww");
        CHECK(tell({.ended = {1, 2}}).empty());
        CHECK(tell({.ended = {3}}) == "h");
    }
    SUBCASE("a stage does not wait behind that of another pipeline") {
        CHECK(start_all({{0, 0, 0}, {1, 0, 10}, {2, 20, 0}, {2, 10, 0}}) == "hwww");
        CHECK(tell({.ended = {1}}) == "hh");
        CHECK(begun == std::vector{1, 2, 4});
    }
    SUBCASE("across small filters") {
        CHECK(start_all({{1, 0, 10}}) == "h");
        tell({.requests = {{.pid = 50, .has_begun = true, .pipes = {11, 12}},
                           {.pid = 51, .has_begun = true, .pipes = {10, 11}}}});
        CHECK(start_all({{2, 12, 0}, {2, 20, 0}}) == "hw");
    }
    SUBCASE("on a node") {
        add_node("node", {.cpus = 8, .memory = {7 * kGb}});
        CHECK(start_all({{0, 0, 0}, {1, 0, 10}, {2, 10, 0}, {2, 20, 0}}) == "hnnw");
    }
    SUBCASE("a pipe without a task at its other end, as make gives to its jobs") {
        CHECK(start_all({{1, 10, 0}, {1, 10, 0}, {1, 20, 0}}) == "hww");
    }
    SUBCASE("many tasks write to one reader") { CHECK(start_all({{1, 10, 0}, {2, 0, 10}, {2, 0, 10}}) == "hhw"); }
}

TEST_CASE_FIXTURE(QueueBench, "a task keeps its given need beside its helpers") {
    need(5 * kGb);
    task.is_stated = true;
    REQUIRE(start(1) == "h");
    auto sibling = task;
    task.kind++, task.parent = 1;
    REQUIRE(start(1) == "h");
    begun = {1};
    SUBCASE("one sleeps") { sibling.kind = 7; }
    SUBCASE("it has had two at once") {
        REQUIRE(start(1) == "w");
        tell({.ended = {3}});
    }
    CHECK(run_for(3, kComputing, 1e6F).empty());
    sibling.pid = 50;
    CHECK(tell({.requests = {sibling}}) == "w");
}

TEST_CASE_FIXTURE(QueueBench, "a held helper begins before the siblings of the task that waits for it") {
    need(5 * kGb);
    task.is_stated = true;
    REQUIRE(start(2) == "hw");
    task.kind++, task.parent = 1;
    REQUIRE(start(2) == "hw");
    CHECK(run_for(2, {}, 1e6F) == "h");
    CHECK(begun == std::vector{1, 3, 4});
}

TEST_CASE_FIXTURE(QueueBench, "a running task gives the size of its siblings, and the first of a kind never waits") {
    widen();
    REQUIRE(start(1) == "h");
    run_for(2, kComputing, 5 * kGb);
    CHECK(start(1) == "w");
    task.kind++;
    need(5 * kGb);
    CHECK(start(1) == "h");
    task.kind++, task.is_stated = true;
    CHECK(start(1) == "w");
}

TEST_CASE_FIXTURE(QueueBench, "a task with other arguments than its large sibling waits only in a burst") {
    widen();
    REQUIRE(start(1) == "h");
    run_for(2, kComputing, 5 * kGb);
    task.shape++;
    REQUIRE(start(1) == "w");
    SUBCASE("alone") { CHECK(run_for(3, kComputing, 5 * kGb) == "h"); }
    SUBCASE("with another") {
        start(1);
        CHECK(run_for(60, kComputing, 5 * kGb).empty());
    }
}

TEST_CASE_FIXTURE(QueueBench, "a large earlier run does not make small ones take turns") {
    widen();
    need(5 * kGb);
    REQUIRE(start(4) == "hwww");
    CHECK(run_for(5, kComputing, 1e6F) == "hhh");
}

TEST_CASE_FIXTURE(QueueBench, "a helper borrows its parent's reservation, and gives it back") {
    need(5 * kGb);
    task.is_stated = true;
    REQUIRE(start(2) == "hw");
    task.kind++, task.parent = 1;
    CHECK(start(1) == "h");
    CHECK(tell({.ended = {3}}).empty());
}

TEST_CASE_FIXTURE(QueueBench, "a given need holds while its task frees memory, and for the child of a wrapper") {
    need(5 * kGb);
    task.is_stated = true;
    REQUIRE(start(2) == "hw");
    run_for(5, kComputing, 5 * kGb);
    memory.available = memory.total;
    CHECK(tell({}).empty());
    auto wrapper = task;
    wrapper.pid = task.parent = 50, wrapper.kind++, wrapper.has_begun = true;
    tell({.requests = {wrapper}});
    CHECK(start(1) == "w");
}

TEST_CASE_FIXTURE(QueueBench, "a wide job's tasks wait for a CPU only while others keep ending") {
    task.is_wide = true;
    CHECK(start(6) == "hhwwww");
    CHECK(tell({.ended = {1}}) == "h");
    CHECK(tell({.asleep = {2}}) == "h");
    CHECK(run_for(2, kComputing, 0) == "hh");
    run_for(2, kComputing, 0);
    CHECK(start(1) == "h");
}

TEST_CASE_FIXTURE(QueueBench, "tasks stop leaving when home's link or CPUs are full") {
    add_node("node", {.cpus = 64});
    sites[kHomeSite].link_limit = 8e7F;
    SUBCASE("link") { task.run.bytes = 3e7F; }
    SUBCASE("CPUs") { task.run.calls = 2500; }
    CHECK(start(6) == "hnnnhh");
}

TEST_CASE("a guest's account holds its recent gains against its waiting") {
    StayAccount account;
    float credit = balance_after(account, 1000, kComputing);
    CHECK((credit > 0.3F && credit < 1));
    SUBCASE("sleep costs nothing") { CHECK(balance_after(account, 100, {}) >= 0); }
    SUBCASE("few but slow calls") {
        CHECK(balance_after(account, 1, {.calls = 20}, {.link_share = 1}) > 0);
        CHECK(balance_after(account, 4, {.calls = 20}, {.link_share = 1}) < 0);
        CHECK(account.total_s() > 0);
    }
    SUBCASE("calls that its node serves") { CHECK(balance_after(account, 5, {1, 0.5F}, {.traps = 8e4F}) < 0); }
    SUBCASE("the calls of short children") { CHECK(balance_after(account, 5, {}, {.childrens_calls = 5000}) < 0); }
    SUBCASE("a start-up") {
        account = StayAccount::of_new_program(5);
        CHECK(balance_after(account, 1, {.cpu = 0.2F, .calls = 2000}, {.link_share = 1}) > 0);
    }
}

TEST_CASE("a guest loses no more than the time of its threads, however slow its node's probes are") {
    for (uint32_t threads : {1U, 4U}) {
        StayAccount account;
        account.note_usage({.calls = 6000}, threads, 0.5F);
        account.settle({}, {.round_trip_s = 4e-3F});
        CHECK(account.total_s() == doctest::Approx(-0.5 * threads));
    }
}

TEST_CASE("the time on the link leaves out blocked calls and long pauses, unless the link is that slow") {
    LinkTimes times;
    HomePid pid(7);
    REQUIRE(times.seconds_of(pid) == 0);
    times.note_unblocked(pid, 10);
    times.note_exchange(pid, 10.0005);
    times.note_unblocked(pid, 20);
    CHECK(times.seconds_of(pid) == doctest::Approx(0.0005));
    times.note_exchange(pid, 30);
    CHECK(times.seconds_of(pid) == doctest::Approx(0.0045));
    for (int i = 0; i < 3; i++) times.note_echo(0.1);
    times.note_exchange(pid, 30.1);
    CHECK(times.seconds_of(pid) == doctest::Approx(0.1045));
}

TEST_CASE_FIXTURE(QueueBench, "pipelines: stages begin beside their neighbours") {
    std::string expected, places;
    SUBCASE("they fill one node after the other") {
        add_node("a", {.cpus = 2}), add_node("b", {.cpus = 2});
        REQUIRE(start(5).size() == 5);  // The job gets links to both.
        tell({.ended = begun});
        expected = "haabb";
    }
    SUBCASE("they do not take turns between full machines") { add_node("a", {}), expected = "hahh"; }
    for (uint64_t stage = 0; stage < expected.size(); stage++) task.own_pipes = {stage, stage + 1}, places += start(1);
    CHECK(places == expected);
}

TEST_CASE_FIXTURE(QueueBench, "a stream of very short tasks leaves a crowded home room for the work around them") {
    add_node("node", {.cpus = 1});
    sites[kHomeSite].peak_load = 3;
    SUBCASE("very short tasks") {
        task.run.cpu_s = 0.06F;
        CHECK(start(6) == "hnnnnh");
    }
    SUBCASE("longer tasks") { CHECK(start(4) == "hnhn"); }
    SUBCASE("home has not been crowded") {
        task.run.cpu_s = 0.06F;
        sites[kHomeSite].peak_load = 1;
        CHECK(start(4) == "hnhn");
    }
}

TEST_CASE_FIXTURE(QueueBench, "a task that cannot leave is told its own obstacle") {
    add_node("node", {.cpus = 1});
    task.rules.stays = "it has a system call filter";
    queue.on_news(1, 0, {.requests = {task}, .memory = memory}, barred, now);
    const auto decisions = queue.serve(sites, now);
    REQUIRE(decisions.size() == 1);
    CHECK(decisions.front().verdict.reason == task.rules.stays);
}
