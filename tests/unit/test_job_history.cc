#include <doctest/doctest.h>
#include <sys/wait.h>

#include <fstream>

#include "supervisor/cli/jobs/job_views.h"
#include "supervisor/job/history/job_account.h"
#include "supervisor/job/history/job_record.h"
#include "supervisor/job/summary/job_summary.h"
#include "tests/unit/filled_message.h"
#include "tests/unit/recording.h"

using namespace omx;

namespace {

std::string sample_record(const char* name = "job-v1") {
    std::ifstream file(sample_path(name));
    return {std::istreambuf_iterator<char>(file), {}};
}

}  // namespace

TEST_CASE("jobs: version 1 of the record is read whole, and written as it was") {
    auto text = sample_record();
    auto job = parse_job_record(text).value();
    CHECK(job.identity.command == "sh -c 'make -j$(nproc) größe'");
    CHECK(job.wait_status == W_EXITCODE(2, 0));
    CHECK(job.machines == std::vector<JobRecord::Machine>{{"lab 2", 120'000}, {"home", 60'500}});
    CHECK(format_job_record(job) == text);
    std::string edited = "\xef\xbb\xbf";
    for (char c : text) edited += c == '\n' ? "\r\nlater-key 1\r\n" : std::string(1, c);
    CHECK(format_job_record(parse_job_record(edited).value()) == text);
    for (size_t size = 0; size < text.size() - 1; size++) CHECK_FALSE(parse_job_record(text.substr(0, size)));
}

TEST_CASE("jobs: a record names its losses") {
    auto text = sample_record("job-v1-losses");
    auto job = parse_job_record(text).value();
    CHECK(job.losses ==
          std::vector<LostProcess>{{HomePid(4712), "lab 2", "./simulate 7"}, {HomePid(4720), "lab3", "cc1"}});
    CHECK(describe_losses(job.losses, job.lost).back() == "other lost processes: 1");
    CHECK(format_job_record(job) == text);
}

TEST_CASE("jobs: the record of a job with a thousand losses fits its limit, and counts them all") {
    JobTally tally;
    for (int pid = 1; pid <= 1000; pid++) tally.add_loss({HomePid(pid), std::string(250, 'n'), std::string(900, 'c')});
    auto text = format_job_record(JobRecord::of(JobIdentity::create("", "make", HomePid(7)), tally));
    CHECK(text.size() <= JobRecord::kMaxFileBytes);
    CHECK(parse_job_record(text).value().lost == 1000);
}

TEST_CASE("jobs: no view shows a control of direction, which a supervisor of 0.4.0 may send") {
    auto job = parse_job_record(sample_record()).value();
    job.identity.name = "a\u200fb";
    job.identity.command = "cat c\u200fd";
    const std::vector<ShownJob> jobs{{job, "ann"}, {job, "ann", JobActivity()}};
    for (const auto& text : {job_in_full(jobs[0]), table_of_ended(jobs, 0), table_of_running(jobs, true, 0)}) {
        CHECK(text.contains("a???b"));
        CHECK(text.contains("cat c???d"));
    }
}

TEST_CASE("jobs: a supervisor's answer is as it was recorded, since a command may be newer") {
    Recording recording("job-status-v1.txt");
    recording.check_bytes("status", to_bytes(filled_message<JobStatus>()));
    JobSummary summary(0, false);
    summary.add({.node = "a", .cpu_s = 1, .calls = 5000, .node_cpus = 2});
    summary.add({.cpu_s = 4, .reason = "b", .bottleneck = Bottleneck::rules});
    summary.add_wait(Bottleneck::memory, 8);
    recording.check_bytes("totals", summary.totals());
}

TEST_CASE("jobs: the record of a job on a thousand machines fits its limit, and counts them all") {
    JobSummary summary(0, false);
    for (int i = 1; i <= 1000; i++) summary.add({.node = std::string(250, 'n') + std::to_string(i), .cpu_s = 1});
    auto job =
        JobRecord::of(JobIdentity::create("a\nend", as_command_line({{std::string(9000, 'x')}}), HomePid(7)), {});
    add_summary(job, summary);
    auto text = format_job_record(job);
    CHECK(text.size() <= JobRecord::kMaxFileBytes);
    auto read = parse_job_record(text).value();
    CHECK(read.machine_count == 1000);
    CHECK(read.cpu_ms == 1'000'000);
    CHECK(read.identity.name == "a?end");
}

TEST_CASE("jobs: the totals of several supervisors give the summary of the whole") {
    const std::array<Stay, 3> stays{{{.node = "a", .cpu_s = 30, .node_cpus = 2},
                                     {.cpu_s = 20, .reason = "it was locked", .bottleneck = Bottleneck::rules},
                                     {.node = "a", .cpu_s = 10, .calls = 1000, .node_cpus = 2}}};
    JobSummary whole(0, false), merged(0, false);
    for (const auto& stay : stays) {
        JobSummary part(0, false);
        whole.add(stay), part.add(stay);
        merged.add_totals(part.totals());
    }
    CHECK(merged.lines(25) == whole.lines(25));
}

TEST_CASE("jobs: a command line can be pasted into a shell, and is cut between characters") {
    CHECK(as_command_line({{"sh", "-c", "echo $x", "", "it's", "'$'"}}) == R"(sh -c 'echo $x' '' "it's" ''\''$'\''')");
    std::string umlauts = "x";
    for (int i = 0; i < 600; i++) umlauts += "ö";
    CHECK(as_command_line({{umlauts}}).ends_with("öö..."));
}

TEST_CASE("jobs: a tally keeps the first status, and forgets untraced processes that have ended") {
    using enum JobEvent::Kind;
    JobTally tally;
    CHECK(tally.add({command_ended, 9}));
    CHECK_FALSE(tally.add({command_ended, 0}));
    CHECK(tally.wait_status() == 9);
    auto self = KnownProcess::of(HomePid(getpid())).value_or(KnownProcess());
    tally.add({untraced, 0, self});
    for (uint64_t later = 1; later < 5000; later++) tally.add({untraced, 0, {self.pid, self.started + later}});
    CHECK(tally.untraced().size() <= 64);
    CHECK(tally.untraced().front() == self);
}
