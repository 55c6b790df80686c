// The leader's connection to the queue in home's daemon. It owns the requests of the job's tasks that are held or run
// at home, and repeats them to a new daemon, or to a stand-in while there is none.
#pragma once
#include "protocol/cluster/daemon_client.h"
#include "protocol/event/alarm.h"
#include "supervisor/job/placement/stand_in_queue.h"

namespace omx {

class QueueClient {
public:
    struct Hooks {
        std::function<std::vector<std::string>()> barred;
        // It is never called from within a method of this class.
        std::function<void(HomePid)> on_verdict;
    };
    struct Ticket {
        TaskRequest request;
        std::optional<TaskVerdict> verdict;
        double asked = 0;
    };
    QueueClient(Loop&, const std::string& daemon, Hooks);

    // It replaces an earlier request for that pid, and the verdict on that.
    void ask(TaskRequest);
    // For a held task, which keeps its place in the queue.
    void renew(TaskRequest);
    // It goes where its verdict says.
    void follow_verdict(HomePid);
    // It begins at home, whatever its verdict is.
    void override_verdict(HomePid);
    void end(HomePid);
    // It has left this supervisor, and may live on.
    void forget(HomePid pid) { held_.erase(pid), at_home_.erase(pid); }
    // Often, while tasks are held.
    void look(std::vector<int32_t> asleep);
    void on_sampled(const Report&, const ReportDetails&);

    [[nodiscard]] const std::map<HomePid, Ticket>& held() const { return held_; }

private:
    void send(TaskNews);
    void set_has_daemon(bool);
    void repeat_all();
    void on_verdict(const TaskVerdict&);
    void pass_on_verdicts();
    JobMemory measure_memory();

    const std::string& daemon_;
    Hooks hooks_;
    DaemonClient channel_;
    std::unique_ptr<StandInQueue> stand_in_;
    std::map<HomePid, Ticket> held_;
    std::map<HomePid, TaskRequest> at_home_;
    std::vector<TaskVerdict> verdicts_;  // Of the stand-in.
    JobMemory told_memory_;
    uint64_t serial_ = 0;
    double heard_ = 0, measured_ = 0;
    Alarm passing_;
};

}  // namespace omx
