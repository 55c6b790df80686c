#include <doctest/doctest.h>
#include <fmt/format.h>

#include <cmath>
#include <numeric>
#include <set>

#include "protocol/base/text.h"
#include "supervisor/job/summary/host_labels.h"
#include "supervisor/job/summary/svg_text.h"
#include "supervisor/job/summary/timeline.h"

using namespace omx;

namespace {

using Names = std::vector<std::string>;

size_t count_of(std::string_view text, std::string_view part) {
    size_t count = 0;
    for (auto at = text.find(part); at != std::string_view::npos; at = text.find(part, at + 1)) count++;
    return count;
}

Stay busy_stay(int pid, std::string program, std::string node, double began, double seconds) {
    return {.pid = HomePid(pid),
            .program = std::move(program),
            .node = std::move(node),
            .began = began,
            .ended = began + seconds,
            .cpu_s = static_cast<float>(seconds),
            .node_cpus = 8};
}

double total_of(const CpuHistory::Series& series) { return std::accumulate(series.begin(), series.end(), 0.0); }

bool shows_busy_cpus(const std::string& svg) { return svg.contains(">whole job<"); }

}  // namespace

TEST_CASE("text for a picture keeps UTF-8, and nothing that XML forbids") {
    CHECK(as_xml("größe 日本 <&>\"") == "größe 日本 &#60;&#38;&#62;&#34;");
    CHECK(as_xml("a\x01\xff\xc3") == "a???");
    CHECK(as_xml("\xef\xbf\xbd\xef\xbf\xbe\xef\xbf\xbf\xed\xa0\x80") == "\xef\xbf\xbd" + std::string(9, '?'));
}

TEST_CASE("text for a picture is cut between characters") {
    CHECK(cut_to_width("größe", 5) == "größe");
    CHECK(cut_to_width("größer", 4) == "grö…");
    CHECK(cut_to_width("日本語の名前", 6) == "日本…");
    CHECK(text_tail("größe", 2) == "ße");
    CHECK(text_tail("日本語", 3) == "語");
}

TEST_CASE("a host's label keeps what tells it from the others") {
    CHECK(host_labels({"", "workstation-01", "workstation-02", "192.168.100.101"}) ==
          Names{"home", "workstation-01", "workstation-02", "192.168.100.101"});
    CHECK(host_labels({"ws1.physics.university.example", "ws2.physics.university.example"}) == Names{"ws1", "ws2"});
    CHECK(host_labels({"ws.physics.university.example", "ws.biology.university.example"}) ==
          Names{"ws.physics.university.e…", "ws.biology.university.e…"});
    CHECK(host_labels({"the-large-workstation-in-the-lab-01", "the-large-workstation-in-the-lab-02"}) ==
          Names{"the-large-w…n-the-lab-01", "the-large-w…n-the-lab-02"});
    CHECK(host_labels({"gpu.department.university.north.example", "gpu.department.university.south.example"}) ==
          Names{"gpu.depa…ersity.north.e…", "gpu.depa…ersity.south.e…"});
}

TEST_CASE("hosts' labels are distinct, short and valid whatever the names are") {
    Names names{"", "home", "home (2)", "a\xfe", "a\xff", "home.in.a.very.long.domain.example", std::string(99, '.')};
    std::string umlauts;
    for (int i = 0; i < 30; i++) umlauts += "ä";
    for (const auto* first : {"ö", "ü"})
        for (const auto* second : {"ö", "ü"}) names.push_back(fmt::format("{0}{1}{0}{2}{0}", umlauts, first, second));
    auto labels = host_labels(names);
    CHECK(labels.front() == "home");
    CHECK(std::set(labels.begin(), labels.end()).size() == names.size());
    for (const auto& label : labels) CHECK((text_width(label) <= kHostLabelWidth && printable(label) == label));
}

TEST_CASE("the history of CPU time stays exact while its intervals grow") {
    CpuHistory history(100);
    for (int i = 0; i < 1000; i++) history.add(busy_stay(i, "cc1", "lab1", 100 + i * 0.25, 0.25));
    history.add(busy_stay(1, "ld", "", 400.5, 2));
    REQUIRE(history.interval_s() == 1);
    const auto &lab1 = history.by_node().at("lab1"), &home = history.by_node().at("");
    for (size_t i = 0; i < lab1.size(); i++) CHECK(lab1[i] == doctest::Approx(i < 250 ? 1 : 0));
    CHECK(std::vector(home.begin() + 299, home.begin() + 304) == std::vector{0.0, 0.5, 1.0, 0.5, 0.0});
    CHECK(history.by_program().at("ld") == home);
}

TEST_CASE("the history counts stays without a duration and those from before the job") {
    CpuHistory history(100);
    history.add({.began = 101, .ended = 101, .cpu_s = 1});
    history.add({.began = 90, .ended = 102, .cpu_s = 2});
    history.add({.began = 103, .ended = 102, .cpu_s = 4});
    CHECK(total_of(history.by_node().at("")) == doctest::Approx(7));
}

TEST_CASE("the history forgets minor programs, but not their CPU time") {
    CpuHistory history(0);
    history.add(busy_stay(1, "cc1", "", 0, 50));
    for (int i = 0; i < 1000; i++) history.add(busy_stay(i, fmt::format("test{}", i), "", i, 1));
    history.add(busy_stay(1, "ld", "", 1000, 20));
    CHECK(history.by_program().size() == CpuHistory::kMaxPrograms);
    CHECK(total_of(history.by_program().at("cc1")) == doctest::Approx(50));
    CHECK(total_of(history.by_program().at("ld")) == doctest::Approx(20));
    CHECK(total_of(history.by_node().at("")) == doctest::Approx(1070));
}

TEST_CASE("the timeline of a small job has its names, bars and migrations") {
    JobSummary summary(0, true);
    summary.add(busy_stay(1, "größe", "workstation-01", 0, 4));
    auto moved = busy_stay(1, "größe", "workstation-02", 4, 4);
    moved.follows_move = true;
    summary.add(moved);
    auto svg = timeline_svg(summary, "./größe \xff", 8);
    for (const auto* text : {">workstation-01<", ">workstation-02<", ">./größe ?<"}) CHECK(svg.contains(text));
    CHECK(count_of(svg, "<title>größe (1)") == 2);
    CHECK(count_of(svg, "marker-end") == 1);
}

TEST_CASE("the timeline shows each of 100 short tasks in a long job") {
    for (double gap_s : {0.32, 0.0}) {
        JobSummary summary(0, true);
        for (int i = 0; i < 100; i++) summary.add(busy_stay(i, "gzip", "", i * gap_s, 0.005));
        auto svg = timeline_svg(summary, "sh", 32);
        CHECK(count_of(svg, "<title>gzip") == 100);
        CHECK(count_of(svg, R"(width="2.0")") == 100);
    }
}

TEST_CASE("the timeline keeps its bars unless short tasks do most of the work") {
    JobSummary summary(0, true);
    for (int i = 0; i < 5000; i++) summary.add(busy_stay(i, "sed", "", i * 0.02, 0.01));
    CHECK(shows_busy_cpus(timeline_svg(summary, "sh", 100)));
    summary.add(busy_stay(9999, "solver", "lab1", 0, 100));
    auto svg = timeline_svg(summary, "sh", 100);
    CHECK(svg.contains("<title>solver"));
    CHECK(svg.size() < 64 << 10);
}

TEST_CASE("the timeline of a long build shows each machine's busy CPUs, and the serial phase") {
    JobSummary summary(0, true);
    for (int i = 0; i < 90'000; i++)
        summary.add(busy_stay(i, "cc1plus", fmt::format("ws{}", i % 15 + 1), std::floor(i / 60.0) * 2, 2));
    summary.add(busy_stay(1, "ld", "", 3000, 600));
    auto svg = timeline_svg(summary, "make", 3600);
    CHECK(count_of(svg, ">mean 3.3 of 8<") == 15);
    CHECK(count_of(svg, ">8 CPUs<") == 15);
    for (const auto* text : {">peak 60.0<", ">50 min<", R"(fill="white">ld<)", R"(id="tip")"})
        CHECK(svg.contains(text));
    CHECK(svg.find(">ws2<") < svg.find(">ws10<"));
    CHECK(svg.size() < 64 << 10);
}

TEST_CASE("the timeline of 1,000 machines adds up neighbours, and names the least busy one") {
    JobSummary summary(0, true);
    for (int i = 1; i <= 1000; i++) summary.add(busy_stay(i, "sim", fmt::format("n{}", i), 0, i == 613 ? 10 : 100));
    auto svg = timeline_svg(summary, "sweep", 100);
    for (const auto* text : {">n951<", ">to n1000<", ">mean 50.0 of 400<", "0.10 on n613"}) CHECK(svg.contains(text));
    CHECK(svg.size() < 64 << 10);
}

TEST_CASE("a timeline has only finite numbers, however short or long the job is") {
    for (double now : {0.0, 1e-4, 1.0, 3e7})
        for (int stays : {0, 1, 30'000}) {
            JobSummary summary(0, true);
            for (int i = 0; i < stays; i++) summary.add(busy_stay(i, "true", "", 0, 0));
            auto svg = timeline_svg(summary, "", now);
            CHECK((!svg.contains("nan") && !svg.contains("inf") && svg.size() < 8 << 10));
        }
}
