// Feeds broken records and statuses of jobs to their decoders. fuzz_jobs SECONDS [SEED]
#include "protocol/security/hex.h"
#include "supervisor/cli/jobs/job_views.h"
#include "supervisor/job/history/job_account.h"
#include "supervisor/job/summary/job_summary.h"
#include "supervisor/links/control/job_status.h"
#include "tests/fuzz/mutate.h"

using namespace omx;

namespace {

Bytes broken(View whole, fuzz::Random& random) {
    Bytes bytes(whole.begin(), whole.end());
    fuzz::mutate(bytes, random, 0, [](fuzz::Random& r) { return r(); });
    return bytes;
}

// What is shown of a job must be harmless on a terminal.
bool is_shown_safely(const JobRecord& job) {
    std::vector<ShownJob> jobs{{job, "user"}, {job, "user", JobActivity()}};
    auto text = job_in_full(jobs[0]) + table_of_ended(jobs, 80) + table_of_running(jobs, true, 80);
    std::erase(text, '\n');
    return text == printable(text) && !json_of(jobs[0]).line().empty();
}

}  // namespace

int main(int argc, char** argv) {
    fuzz::Session session(argc, argv);
    JobSummary summary(0, false);
    summary.add({.node = "lab1", .cpu_s = 3, .node_cpus = 4});
    summary.add({.cpu_s = 1, .reason = "it was locked", .bottleneck = Bottleneck::rules});
    JobStatus status{.identity = JobIdentity::create("größe", std::string(90, 'x'), HomePid(7)),
                     .waiting = {HomePid(8)},
                     .totals = summary.totals()};
    status.tally.add({JobEvent::Kind::command_ended, 256});
    auto record = JobRecord::of(status.identity, status.tally);
    add_summary(record, summary);
    auto text = format_job_record(record);
    size_t rounds = 0, accepted = 0;
    for (; session.goes_on(); rounds++) {
        auto bytes = broken(std::as_bytes(std::span(text)), session.random);
        if (auto job = parse_job_record({reinterpret_cast<const char*>(bytes.data()), bytes.size()})) {
            accepted++;
            if (!is_shown_safely(*job)) return std::printf("record %zu is shown with control characters\n", rounds), 1;
        }
        auto told = from_bytes<JobStatus>(broken(to_bytes(status), session.random));
        if (!told) continue;
        accepted++;
        JobSummary merged(0, false);
        merged.add_totals(told->totals);
        auto job = JobRecord::of(told->identity, told->tally);
        add_summary(job, merged);
        if (!is_shown_safely(job)) return std::printf("status %zu is shown with control characters\n", rounds), 1;
    }
    std::printf("%zu rounds, %zu inputs accepted\n", rounds, accepted);
    return 0;
}
