// Decides where and when the tasks of all jobs of one home begin. docs/reference/tasks.md gives the reasons for the
// rules.
#pragma once
#include <deque>
#include <set>

#include "policy/cluster/running_tasks.h"

namespace omx {

class TaskQueue {
public:
    // A job's further tasks begin at home without waiting.
    static constexpr size_t kMaxWaiting = 1 << 15, kMaxRunning = 1 << 17;
    struct Decision {
        ClientId job = 0;
        TaskVerdict verdict;  // Without its node.
        PlannedMove plan;
        TaskRequest request;  // Only of a task that begins.
    };

    explicit TaskQueue(RunningTasks& running) : running_(running) {}

    // `barred` stands for the addresses in the news.
    void on_news(ClientId job, uint32_t user, const TaskNews&, std::vector<NodeId> barred, double now);
    void forget(ClientId job) { jobs_.erase(job), running_.forget(job); }
    // A task of this kind has lost more on a node than it has gained, so the next ones begin at home for a while.
    void note_loss(uint64_t kind, double now);
    // The sites have their measured loads and memory.
    std::vector<Decision> serve(std::span<Site>, double now);

    [[nodiscard]] bool has_waiting() const;
    // Empty unless that task waits.
    [[nodiscard]] std::string why_waiting(int32_t pid) const;

private:
    struct Waiting {
        TaskRequest request;
        double since = 0;
        RunningTasks::Heritage heritage;
        bool has_company = false;  // Another of its kind and job has waited with it.
        std::string told;
        double resumed = 0;  // When it last stopped being suspended.
    };
    using Line = std::deque<Waiting>;
    struct Job {
        TaskOwner owner;
        JobMemory memory;
        std::vector<NodeId> barred;
        std::set<NodeId> linked;
        std::map<uint64_t, Line> lines;          // By kind.
        std::map<int32_t, uint64_t> waiting;     // The kind of each pid in them.
        std::map<uint64_t, double> last_starts;  // Of the kinds that have begun lately.
        double last_end = 0;

        // A lone task of its kind, such as an archiver, would have to bring all its libraries to a node.
        [[nodiscard]] bool is_in_stream(uint64_t kind, double now) const;
        void note_start(uint64_t kind, double now);
        void withdraw(int32_t pid);
        void advance_stages(const StagePipes& begun);
    };
    struct Loss {
        double until = 0;
        int in_a_row = 0;
    };
    void enqueue(Job&, const TaskRequest&, double now);
    [[nodiscard]] Decision decide(const Job&, const Waiting&, std::span<const Site>, double now) const;
    // `home` is what that offers to the task.
    enum class Home : uint8_t { room, no_memory, no_place_for_worker };
    [[nodiscard]] PlannedMove place(const Job&, const TaskRequest&, std::span<const Site>, Home home,
                                    const RunningTasks::Rivals&, double now) const;
    void admit(Job&, const Decision&, std::span<Site>, double now);
    static void tell_line(const Job&, Line&, TaskVerdict, std::vector<Decision>&);

    RunningTasks& running_;
    std::map<ClientId, Job> jobs_;
    std::map<uint64_t, Loss> losses_;
};

}  // namespace omx
