// Writes the job's messages, call trace and statistics. It owns the statistics file and the job's tally.
#pragma once
#include "supervisor/base/counters/job_tally.h"
#include "supervisor/base/counters/stats_file.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

struct JobReportDeps {
    const JobSetup& setup_;
    Link& link_;
    JobStats& stats_;
    SupervisorGroup& group_;
    ProcessTable& table_;
};

class JobReport : JobReportDeps, DeputyNames {
public:
    explicit JobReport(const JobReportDeps& deps) : JobReportDeps(deps) {}

    void tell_person(const std::string& line);
    void trace(HomeTid, const std::string& call, uint32_t nr, int64_t result, std::string_view where);
    void write_stats(bool complete = true);
    void write_stats_at_end_of(const Thread&);
    void say(std::string_view line);
    // Through the leader, so that it also reaches a pipe.
    void say_for_job(const std::string& line);
    void add_former_link(const Link& link) { former_links_ += link.counters(); }
    // These also tell the leader.
    void note(const JobEvent&);
    void note_loss(const LostProcess&);
    [[nodiscard]] const JobTally& tally() const { return tally_; }

private:
    StatsFile stats_file_{setup_.stats_file.get(), setup_.messages.get()};
    LinkCounters former_links_;
    JobTally tally_;
};

// Printable, and shortened to fit into a message.
std::string command_line_of(const DeputyProcess&);

}  // namespace omx
