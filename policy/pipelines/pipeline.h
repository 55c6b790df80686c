// Processes that are joined by pipes, and the machines that they run on (docs/reference/cluster.md).
#pragma once
#include <span>
#include <vector>

#include "protocol/cluster/task_messages.h"

namespace omx {

// Returns the indices of the stages of each pipeline, from its first to its last. No index appears twice.
std::vector<std::vector<size_t>> find_pipelines(std::span<const StagePipes>);

class PipelineLayout {
public:
    // The site of each stage. Site 0 is home, where the pipeline's input and output are.
    explicit PipelineLayout(std::vector<size_t> sites) : sites_(std::move(sites)) {}

    // How many more times the data would cross a link if that stage were there. It is negative for fewer.
    [[nodiscard]] int added_crossings(size_t stage, size_t target) const;
    void move(size_t stage, size_t target) { sites_.at(stage) = target; }

private:
    std::vector<size_t> sites_;
};

}  // namespace omx
