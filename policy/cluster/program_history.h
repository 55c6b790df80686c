// How programs have fared, and where the runs are that are expected to be long. This is what placement at exec needs,
// since measured loads lag behind jobs that last a second.
#pragma once
#include <deque>
#include <functional>
#include <map>

#include "policy/cluster/planner.h"
#include "protocol/cluster/daemon_messages.h"

namespace omx {

class ProgramHistory {
public:
    static constexpr size_t kMaxPrograms = 1024, kRunsKept = 9;
    static constexpr float kMinCpuS = 0.15F;

    // Returns what to expect, if that is long enough for a move.
    std::optional<ProgramRun> on_started(int32_t pid, const std::string& key, NodeId home, double now);
    void on_moved(int32_t pid, NodeId, double now);
    void on_ended(const ProgramEnded&, double now);
    // For processes whose end was not reported.
    void forget_unless(const std::function<bool(int32_t pid)>& is_known, double now);
    // Replaces the share that long runs may have in the measured loads by their present number, apart from `pid`.
    void correct_loads(std::span<Site>, int32_t pid, double now) const;

private:
    struct Program {
        std::vector<ProgramRun> runs;
        double used = 0;
    };
    struct Running {
        std::string key;
        NodeId node = 0;
        bool is_long = false;
        double known = 0;
    };
    [[nodiscard]] std::optional<ProgramRun> forecast(const std::string& key) const;
    void note_departure(NodeId, double now);

    std::map<std::string, Program> programs_;
    std::map<int32_t, Running> running_;
    std::deque<std::pair<double, NodeId>> departures_;
};

}  // namespace omx
