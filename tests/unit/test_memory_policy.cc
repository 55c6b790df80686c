#include <doctest/doctest.h>

#include "policy/cluster/usher.h"
#include "policy/memory/memory_limiter.h"

using namespace omx;

namespace {

constexpr uint64_t kMiB = 1 << 20;

struct SampledGauge {
    void use(double mib_per_s, double seconds, double stalled_share = 0) {
        for (int i = 0; i < seconds * 4; i++) {
            available_mib -= mib_per_s / 4, stalled_s += stalled_share / 4;
            gauge.record({.total = 1024 * kMiB,
                          .available = static_cast<uint64_t>(available_mib) * kMiB,
                          .free_swap = 1024 * kMiB,
                          .stalled_us = static_cast<uint64_t>(stalled_s * 1e6)},
                         now += 0.25);
        }
    }
    [[nodiscard]] bool is_short_in(float seconds) const { return gauge.outlook().spare_in(seconds) < 0; }

    MemoryGauge gauge;
    double now = 0, available_mib = 1000, stalled_s = 0;
};

// A home that is 40 MiB below its reserve, and a node with room.
struct ShortHome {
    void add(float mib) { workloads.push_back({.demand = 0, .memory_bytes = mib * kMib, .home_memory = &home}); }
    std::vector<size_t> victims() {
        std::vector<size_t> chosen;
        for (const auto& move : plan_ushering(workloads, sites, 48)) chosen.push_back(move.workload);
        return chosen;
    }

    MemoryOutlook home{.free_bytes = 10 * kMib, .reserve_bytes = 50 * kMib};
    std::vector<Site> sites{{.id = 1},
                            {.id = 2, .load = 9, .memory = {.free_bytes = 1000 * kMib, .reserve_bytes = 50 * kMib}}};
    std::vector<Workload> workloads;
};

struct LimitedNode {
    void sample(const std::map<int, uint64_t>& mib, double seconds = 0.01) {
        MemoryLimiter::Usage usage;
        uint64_t sum = 0;
        for (auto [job, each] : mib) sum += usage[job] = each * kMiB;
        wait_s = limiter.update(usage, sum, {.total = 8192 * kMiB, .available = 8192 * kMiB - sum}, now += seconds);
    }
    [[nodiscard]] uint64_t excess_mib(int job) const { return limiter.jobs().at(job).verdict.excess_bytes / kMiB; }

    MemoryLimiter limiter{{.node = 800 * kMiB, .job = 640 * kMiB}};
    double now = 0, wait_s = 0;
};

}  // namespace

TEST_CASE_FIXTURE(SampledGauge, "a lasting trend predicts a shortage, and swap does not avert it") {
    use(0, 1), use(80, 8);
    CHECK_FALSE(is_short_in(3));
    CHECK(is_short_in(4.5F));
    use(0, 2.5);
    CHECK_FALSE(is_short_in(100));
}

TEST_CASE_FIXTURE(SampledGauge, "a burst is not expected to take more than it has taken") {
    use(0, 1), use(1200, 0.25);
    CHECK_FALSE(is_short_in(100));
}

TEST_CASE_FIXTURE(SampledGauge, "a departure neither hides the trend nor counts twice") {
    use(0, 1), use(80, 6);
    gauge.begin_move({1, 1}, -100 * kMib, -20 * kMib);
    CHECK(gauge.outlook().free_bytes == 620 * kMib);
    use(80, 0.5);
    gauge.end_move({1, 1}, true, now);
    available_mib += 100;
    use(60, 0.25);
    CHECK(gauge.outlook().free_bytes / kMib == doctest::Approx(available_mib).epsilon(0.03));
    use(60, 1.5);
    CHECK(gauge.outlook().growth / kMib == doctest::Approx(60).epsilon(0.05));
}

TEST_CASE_FIXTURE(SampledGauge, "stalls are a shortage only while little is available") {
    use(0, 3, 0.5);
    CHECK_FALSE(is_short_in(0));
    available_mib = 200;
    use(0, 3, 0.5);
    CHECK(is_short_in(0));
}

TEST_CASE_FIXTURE(ShortHome, "the smallest process that cures a shortage leaves, even for a busier node") {
    for (float mib : {400.0F, 30.0F, 90.0F, 200.0F}) add(mib);
    CHECK(victims() == std::vector<size_t>{2});
    CHECK(victims().empty());
}

TEST_CASE_FIXTURE(ShortHome, "if no process cures a shortage alone, the biggest leave") {
    for (float mib : {1.0F, 20.0F, 30.0F, 25.0F}) add(mib);
    CHECK(victims() == std::vector<size_t>{2, 3});
}

TEST_CASE_FIXTURE(ShortHome, "nothing moves to a node that it would make short") {
    add(200);
    SUBCASE("now") { sites[1].memory.free_bytes = 260 * kMib; }
    SUBCASE("soon") { sites[1].memory.growth = 100 * kMib, sites[1].memory.trend_s = 60; }
    CHECK(victims().empty());
    CHECK(faces_shortage(workloads[0], sites));
}

TEST_CASE_FIXTURE(ShortHome, "a process that would leave too late is not the first choice") {
    home = {.free_bytes = 300 * kMib, .reserve_bytes = 50 * kMib, .growth = 60 * kMib, .trend_s = 100};
    add(150), add(800);
    CHECK(victims().at(0) == 0);
}

TEST_CASE("a bystander is not blamed while a hog's memory is being freed") {
    MemoryLimiter limiter({});
    auto blames_bystander = [&](uint64_t hog_mib, uint64_t free_mib, double now) {
        limiter.update({{1, 150 * kMiB}, {2, hog_mib * kMiB}}, 0, {.total = 512 * kMiB, .available = free_mib * kMiB},
                       now);
        return limiter.jobs().at(1).verdict.excess_bytes > 0;
    };
    CHECK_FALSE(blames_bystander(0, 320, 0));
    CHECK_FALSE(blames_bystander(300, 20, 20));
    CHECK_FALSE(blames_bystander(0, 20, 20.1));
    CHECK_FALSE(blames_bystander(0, 20, 20.2));
    CHECK(blames_bystander(0, 20, 22));
}

TEST_CASE_FIXTURE(ShortHome, "a big process sets out sooner than a small one would") {
    home = {.free_bytes = 500 * kMib, .reserve_bytes = 50 * kMib, .growth = 50 * kMib, .trend_s = 100};
    add(100);
    CHECK(victims().empty());
    workloads[0].memory_bytes = 600 * kMib;
    CHECK(victims().size() == 1);
}

TEST_CASE_FIXTURE(ShortHome, "the balancer does not bring back what was ushered") {
    home.free_bytes = 450 * kMib;
    Workload work{.site = 1, .memory_bytes = 200 * kMib, .remaining_s = 1000, .fled = 1, .home_memory = &home};
    CHECK(assess(work, sites, kHomeSite).reason == MoveReason::no_memory);
    home.free_bytes = 900 * kMib;
    CHECK(assess(work, sites, kHomeSite).reason == MoveReason::home_is_free);
}

TEST_CASE_FIXTURE(ShortHome, "an evicted guest goes home if it fits, and else to another node") {
    sites.push_back({.id = 3, .usable = false});
    workloads = {{.site = 2, .memory_bytes = 200 * kMib, .is_evicted = true, .home_memory = &home}};
    CHECK(plan_ushering(workloads, sites, 1).at(0).target == 1);
    home.free_bytes = 400 * kMib;
    CHECK(plan_ushering(workloads, sites, 1).at(0).target == kHomeSite);
}

TEST_CASE_FIXTURE(LimitedNode, "a job is stopped below its limit, and is sampled faster as it nears that") {
    sample({{1, 10}});
    double far_s = wait_s;
    sample({{1, 550}});
    CHECK(wait_s < far_s / 10);
    CHECK(excess_mib(1) == 0);
    sample({{1, 570}});
    CHECK(excess_mib(1) == 10);
}

TEST_CASE_FIXTURE(LimitedNode, "the job that grows is blamed for a full node, not the biggest") {
    for (int i = 0; i < 20; i++) sample({{1, 500}, {2, 10}}, 1);
    CHECK(limiter.jobs().at(2).ceiling < 300 * kMiB);
    sample({{1, 500}, {2, 220}});
    CHECK(std::pair(excess_mib(1), excess_mib(2)) == std::pair(0UL, 20UL));
    sample({{1, 500}, {2, 220}}, 60);
    CHECK(std::pair(excess_mib(1), excess_mib(2)) == std::pair(0UL, 20UL));
    sample({{1, 520}, {2, 220}});
    CHECK(limiter.jobs().at(1).verdict.excess_bytes > 0);
    sample({{1, 520}});
    CHECK(limiter.jobs().at(1).verdict.excess_bytes == 0);
}
