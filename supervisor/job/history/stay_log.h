// Notes where this supervisor's processes are, for `omxsup jobs`, --summary and --timeline. It owns the stays that have
// not ended. The leader also owns the job's summary, and writes the last two. It may call the services.
#pragma once
#include <unordered_map>

#include "protocol/cluster/daemon_socket.h"
#include "protocol/event/alarm.h"
#include "supervisor/job/summary/job_summary.h"
#include "supervisor/process/records/deputies.h"

namespace omx {

struct JobStatus;

struct StayLogDeps {
    const JobSetup& setup_;
    Loop& loop_;
    SupervisorGroup& group_;
    ProcessTable& table_;
    JobReport& report_;
    JobPolicy& policy_;
    GuestActivity& activity_;
    ProcQueries& queries_;
};

class StayLog : StayLogDeps, DeputyNames {
public:
    explicit StayLog(const StayLogDeps&);

    void join(MigrationRegistry&);
    // The process is new here, or has a new program.
    void begin(Process& p) { begin_stay(p, false); }
    // It exits, or goes to another supervisor.
    void end(Process&);
    // What the placement or the balancer has said about a process at home.
    void note_reason(const HomeReason&);
    void note_wait(Bottleneck what, double seconds) { summary_.add_wait(what, seconds); }
    // Counts the stays that go on, as far as they have come.
    void flush();
    void on_stay(const Stay& stay) { summary_.add(stay); }
    // If that ends the command, its caller may read the results right afterwards.
    void on_thread_ending(DeputyThread&);
    // Only in the leader. It does nothing the second time.
    void write();
    // Adds what its processes have used so far. The peaks of its guests come in time for the next question.
    void describe(JobStatus&);
    // Only in the leader, at the job's end.
    const JobSummary& close();

private:
    void begin_stay(Process&, bool follows_move);
    Stay up_to_now(Process&, Stay);
    void note_peak(const Process&, const Stay&);
    std::pair<std::string, Bottleneck> reason_for(Process&, const Stay&);
    void ask_balancer();
    void ask_node();
    void ask_about_active_guests(double since);
    void ask_for_peak(HomePid);

    std::unordered_map<HomePid, Stay> open_;         // Until a stay ends, it has the counts from before it.
    std::unordered_map<HomePid, int> votes_;         // By how many answers the reason of an open stay leads.
    std::unordered_map<HomePid, float> seen_cpu_s_;  // As its node has last told it.
    JobSummary summary_;
    bool is_written_ = false;
    std::optional<DaemonChannel> daemon_;
    size_t unanswered_ = 0;
    double sampled_at_ = 0;
    bool awaits_activity_ = false;
    Alarm next_question_{loop_, [this] { ask_balancer(); }};
    Alarm next_sample_{loop_, [this] { ask_node(); }};
};

}  // namespace omx
