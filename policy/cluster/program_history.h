// How programs have fared, which predicts their next runs. A task is often over before its usage could be measured.
#pragma once
#include <map>

#include "protocol/cluster/daemon_messages.h"

namespace omx {

class ProgramHistory {
public:
    static constexpr size_t kMaxPrograms = 1024, kRunsKept = 9;
    // A shorter task gains less on a node than its start there costs.
    static constexpr float kMinCpuS = 0.03F;

    // The round trips and bytes of a run at home are a guess, which knows nothing of a node's caches. So they count
    // only up to the rates of the last run on a node.
    void record(const std::string& key, ProgramRun, bool was_on_node = false);
    // Only later runs say how much memory it needs.
    void forget_memory(const std::string& key);
    void forget_all_with(const std::string& prefix);
    // For a task that still runs. It counts only until one has ended.
    void guess(const std::string& key, const ProgramRun&);
    // Empty if nothing is known.
    [[nodiscard]] std::optional<ProgramRun> forecast(const std::string& key) const;
    // The mean, where the forecast has the largest.
    [[nodiscard]] float usual_bytes(const std::string& key) const;
    // Whether more than half of its runs were long.
    [[nodiscard]] bool is_mostly_long(const std::string& key) const;
    // Of the programs that have ended at least once.
    [[nodiscard]] std::map<std::string, ProgramRun> forecasts() const;

private:
    struct Program {
        std::vector<ProgramRun> runs;
        std::optional<ProgramRun> on_node;
        bool is_guess = false;
        uint64_t used = 0;
    };
    Program& touch(const std::string& key);

    std::map<std::string, Program> programs_;
    uint64_t uses_ = 0;
};

// The file in which forecasts outlast a job (docs/reference/tasks.md). Text of another version gives none.
constexpr size_t kMaxForecastFileBytes = 2 << 20;
std::string format_forecasts(const std::map<std::string, ProgramRun>&);
std::map<std::string, ProgramRun> parse_forecasts(std::string_view);

}  // namespace omx
