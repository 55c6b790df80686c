#include <doctest/doctest.h>

#include "policy/cluster/away_budgets.h"
#include "policy/cluster/planner.h"
#include "policy/files/policy_files.h"
#include "policy/rules/hours.h"
#include "policy/rules/keys.h"
#include "policy/rules/node_rules.h"
#include "policy/rules/toml_reader.h"
#include "remote/daemon/admin/node_config.h"

using namespace omx;

namespace {

Policy policy_of(std::string_view user, std::string_view admin = "") {
    Policy policy;
    policy.user.append(parse_policy(user).value(), "user");
    policy.admin.append(parse_policy(admin).value(), "admin");
    return policy;
}

std::string error_of(std::string_view text) {
    auto parsed = parse_policy(text);
    return parsed ? "" : parsed.error().what;
}

ProgramRules of_script(const Policy& policy) {
    return rules_for(policy, {"/usr/bin/python3.11", "a-very-long-nam"}, 1);
}

bool stays(const Policy& policy) { return !of_script(policy).placement.stays.empty(); }

}  // namespace

TEST_CASE("the example of each policy key is valid") {
    for (const auto& key : policy_keys()) {
        const char* header = std::array{"", "[[program]]", "[node]"}.at(static_cast<size_t>(key.table));
        CHECK(with_policy({}, policy_of(fmt::format("{}\n{} = {}", header, key.name, key.example))).has_value());
    }
}

TEST_CASE("a mistake in a policy is named with its place and what was expected") {
    CHECK(error_of("\n\nmover = []") == "line 3, column 1: there is no key mover; did you mean movers?");
    CHECK(error_of("[[programs]]").ends_with("did you mean program?"));
    CHECK(error_of("movers = 'render'").starts_with("line 1, column 10: movers is a list"));
    CHECK(error_of("movers = ['a',\n 5]").starts_with("line 2, column 2: movers is a list of groups"));
    CHECK(error_of("movers = ['']").starts_with("line 1, column 11: "));
    CHECK(error_of("[node]\nmovers = []").ends_with("movers belongs before the first table"));
    CHECK(error_of("[node]\nguest-nice = -1").contains("from 0 to 19"));
    CHECK(error_of("[node]\nmax-memory = 512").contains("16M or more"));
    CHECK(error_of("[node]\nmax-memory = 4G").ends_with("need quotes"));
    CHECK(error_of("[node]\nsend-only = True").ends_with("lower case"));
    CHECK(error_of("[node]\nname = 'a'\nName = 'b'").contains("also set"));
    CHECK(error_of("[[program]]\ndeny-paths = ['.ssh']").contains("begin with / or ~"));
    CHECK(error_of("[[program]]\ndeny-calls = ['net']").contains("network, exec"));
    CHECK(error_of("movers = " + std::string(100, '[')).contains("nested"));
    CHECK(error_of("version = 2").contains("version is 1"));
}

TEST_CASE("a policy reads the same with a BOM, CRLF, capitals and underscores") {
    auto rules = of_script(policy_of("\xef\xbb\xbf[[Program]]\r\nDeny_Calls = 'NETWORK'\r\nBOUND = ' Cpu'\r\n"));
    CHECK(rules.confinement.denies_network);
    CHECK(rules.placement.bound == Bound::cpu);
    CHECK(stays(policy_of("[[program]]\nleave = true\n[[Program]]\nleave = false")));
}

TEST_CASE("a rule matches a program by its name, its file's name or its path") {
    auto rule = [](const char* pattern) {
        return policy_of(fmt::format("[[program]]\nleave = false\nmatch = '{}'", pattern));
    };
    for (const char* pattern : {"python3*", "/usr/*", "a-very-long-name.py", "a-*"}) CHECK(stays(rule(pattern)));
    for (const char* pattern : {"python", "/opt/*", "a-very", "*bin*"}) CHECK_FALSE(stays(rule(pattern)));
}

TEST_CASE("a user can narrow the administrator's policy, but not widen it") {
    std::string no = "[[program]]\nleave = false\n", yes = "[[program]]\nleave = true\n";
    CHECK_FALSE(stays(policy_of(no + yes)));
    CHECK(stays(policy_of(yes, no)));
    CHECK(stays(policy_of(no, yes)));
    auto rules = of_script(policy_of("[program]\nnodes = ['a', 'b']", "[program]\nnodes = ['B', 'c']")).placement;
    for (std::string name : {"a", "b", "c"}) CHECK(allows_node(rules, {name}) == (name == "b"));
    CHECK(mover_groups(policy_of("movers = ['1', '2']", "movers = ['2', '3']")) == std::vector<uint32_t>{2});
    CHECK(mover_groups(policy_of("", "movers = ['3']")) == std::vector<uint32_t>{3});

    auto policy = policy_of("[node]\nmax-jobs = 9\njob-processes = 3\nguest-nice = 0\nname = 'file'",
                            "[node]\nmax-jobs = 5\njob-processes = 7\nguest-nice = 4\ninsecure = false\ncpus = '0-1'");
    auto options = with_policy({.name = "flag", .given = {"name"}}, policy).value();
    CHECK(std::tuple(options.max_jobs, options.job_processes, options.guest_nice, options.name) ==
          std::tuple(5U, 3U, 4, "flag"));
    CHECK_FALSE(with_policy({.insecure = true, .given = {"insecure"}}, policy));
    CHECK_FALSE(with_policy({.cpus = "1-2", .given = {"cpus"}}, policy));
}

TEST_CASE("a rule gives the memory of the programs that it matches") {
    auto policy =
        policy_of("[[program]]\nmatch = 'sim*'\nmemory = '2G'\n[[program]]\nmatch = 'sim-lite'\nmemory = '5M'");
    auto need_of = [&](const char* path) { return rules_for(policy, {path}, 0).placement.expected_bytes; };
    CHECK(need_of("/opt/sim") == 2.0F * (1 << 30));
    CHECK(need_of("/opt/sim-lite") == 5.0F * (1 << 20));
    CHECK(need_of("/bin/xargs") == 0);
}

TEST_CASE("a node is matched by its name or its address") {
    CHECK(matches_node({"10.0.0.*"}, {"n", "10.0.0.2:7117"}));
    CHECK(matches_node({"::1"}, {"n", "[::1]:7117"}));
    CHECK(matches_node({"far"}, {"n", "ssh://me@far:22"}));
    CHECK_FALSE(matches_node({"10.0.0.2"}, {"n", "10.0.0.22:7117"}));
}

TEST_CASE("hours may pass midnight and the end of the week") {
    auto nights = parse_hours("fri - Sunday 19:30-7").value_or(Hours{0});
    CHECK(nights.contains(5, 19 * 60 + 30));
    CHECK(nights.contains(1, 7 * 60 - 1));
    CHECK_FALSE(nights.contains(1, 7 * 60));
    CHECK_FALSE(nights.contains(5, 60));
    for (const char* text : {"", "Mo", "19:00", "25:00-26:00", "7:60-8", "Mon-", "7-", "7pm-8am"})
        CHECK_FALSE(parse_hours(text));
}

TEST_CASE("a node admits by host and user") {
    auto policy = policy_of("[node]\nallow = ['lab*', 'sim@office']\ndeny = '7@*'");
    CHECK(admits(policy, {"lab1"}));
    CHECK(admits(policy, {"office", "5", "sim"}));
    CHECK_FALSE(admits(policy, {"office"}));
    CHECK_FALSE(admits(policy, {"lab1", "7", "other"}));
}

TEST_CASE("processes that move together fit a budget together or not at all") {
    auto rules = of_script(policy_of("[[program]]\nmax-processes-away = 3\nmax-memory-away = 100")).placement;
    AwayBudgets budgets;
    auto take = [&](size_t count, double bytes) {
        return budgets.take(std::vector<AwayBudgets::Share>(count, {&rules, bytes}));
    };
    CHECK(take(2, 40));
    CHECK_FALSE(take(2, 1));
    CHECK_FALSE(take(1, 21));
    CHECK(take(1, 20));
}

TEST_CASE("the planner follows a process's rules, also among many nodes") {
    std::vector<NodeFit> fits(200);
    std::vector<Site> sites{{.load = 3}};
    for (auto& fit : fits) {
        fit.name = fmt::format("n{}", sites.size());
        sites.push_back({.id = sites.size(), .fit = &fit});
    }
    auto target = [&](PlacementRules rules, float calls = 0) {
        auto copy = sites;
        auto moves = plan_moves(
            std::array{Workload{.calls_per_cpu_s = calls, .remaining_s = 9, .rules = std::move(rules)}}, copy, 1);
        return moves.empty() ? kHomeSite : moves[0].target;
    };
    CHECK(target({}) == 1);
    CHECK(target({.denied = {"n?"}}) == 10);
    CHECK(target({.allowed = {{"n199"}}}) == 199);
    CHECK(target({.preferred = {"n150"}}) == 150);
    sites[150].load = 5;
    CHECK(target({.preferred = {"n150"}}) == 1);
    CHECK(target({.bound = Bound::io}) == kHomeSite);
    CHECK(target({}, 1e6) == kHomeSite);
    CHECK(target({.bound = Bound::cpu}, 1e6) == 1);
}
