// The daemon's queue for one job and home alone. It keeps a wide job from overfilling home while there is no daemon.
#pragma once
#include "policy/cluster/task_queue.h"

namespace omx {

class StandInQueue {
public:
    explicit StandInQueue(float cpus) : home_{.cpus = cpus} {}
    StandInQueue(const StandInQueue&) = delete;
    StandInQueue& operator=(const StandInQueue&) = delete;

    void on_report(const Report& report, const ReportDetails& details, double now) {
        history_.update(kJob, report, now);
        history_.note_details(kJob, details);
        history_.forget_ended(now);
        running_.observe(history_, {&home_, 1}, now);
    }
    std::vector<TaskQueue::Decision> serve(const TaskNews& news, double now) {
        queue_.on_news(kJob, 0, news, {}, now);
        std::array sites{home_};
        return queue_.serve(sites, now);
    }

private:
    static constexpr ClientId kJob = 1;
    Site home_;
    ProcessHistory history_;
    RunningTasks running_;
    TaskQueue queue_{running_};
};

}  // namespace omx
