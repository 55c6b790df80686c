#include <doctest/doctest.h>
#include <fcntl.h>

#include <filesystem>

#include "loader/os/cpu_usage.h"
#include "protocol/base/unique_fd.h"
#include "supervisor/base/counters/stats_file.h"
#include "supervisor/base/os/output.h"

using namespace omx;

namespace {
struct ReportFile {
    std::string path = std::filesystem::temp_directory_path() / "omxsup-stats-XXXXXX";
    UniqueFd fd{mkostemp(path.data(), O_APPEND)};
    ~ReportFile() { unlink(path.c_str()); }
    [[nodiscard]] std::string text() const { return read_proc_file(path); }
};

std::string report_of(std::string_view word) { return fmt::format("{{\n  {}\n}}\n", word); }
}  // namespace

TEST_CASE("each supervisor's final report replaces its own interim one") {
    ReportFile file;
    StatsFile first(file.fd.get(), -1), second(file.fd.get(), -1), late(file.fd.get(), -1);
    REQUIRE(first.write_interim(report_of("a")));
    REQUIRE(second.write_interim(report_of("b")));
    REQUIRE(first.write_final(report_of("A")));
    CHECK(file.text() == report_of("A") + report_of("b"));
    REQUIRE(late.write_final(report_of("C")));
    REQUIRE(second.write_final(report_of("B")));
    REQUIRE(second.write_final(report_of("again")));
    CHECK(file.text() == report_of("A") + report_of("B") + report_of("C"));
}

TEST_CASE("a final report leaves alone a file that has been reused") {
    ReportFile file;
    StatsFile stats(file.fd.get(), -1);
    REQUIRE(stats.write_interim(report_of("interim")));
    REQUIRE(ftruncate(file.fd.get(), 0) == 0);
    REQUIRE(write_text(file.fd.get(), report_of("next job"), ""));
    REQUIRE(stats.write_final(report_of("final")));
    CHECK(file.text() == report_of("next job"));
}

TEST_CASE("a file that others write to gets only the final report") {
    ReportFile file;
    std::string before;
    int standard_error = -1;
    SUBCASE("as standard error") { standard_error = file.fd.get(); }
    SUBCASE("with the program's output") { before = "output\n"; }
    REQUIRE(write_text(file.fd.get(), before, ""));
    StatsFile stats(file.fd.get(), standard_error);
    REQUIRE(stats.write_interim(report_of("interim")));
    REQUIRE(stats.write_final(report_of("final")));
    CHECK(file.text() == before + report_of("final"));
}
