#include "policy/pipelines/pipeline.h"

#include <unordered_map>
#include <unordered_set>

namespace omx {
namespace {

// A pipe between two nodes passes through home.
int links_between(size_t one, size_t other) { return one == other ? 0 : one == 0 || other == 0 ? 1 : 2; }

}  // namespace

std::vector<std::vector<size_t>> find_pipelines(std::span<const StagePipes> processes) {
    std::unordered_map<uint64_t, size_t> readers;
    std::unordered_set<uint64_t> written;
    for (size_t i = 0; i < processes.size(); i++) {
        if (processes[i].input) readers.emplace(processes[i].input, i);
        if (processes[i].output) written.insert(processes[i].output);
    }
    std::vector<std::vector<size_t>> pipelines;
    for (size_t first = 0; first < processes.size(); first++) {
        if (written.contains(processes[first].input) || !readers.contains(processes[first].output)) continue;
        auto& stages = pipelines.emplace_back(1, first);
        while (auto next = readers.extract(processes[stages.back()].output)) stages.push_back(next.mapped());
    }
    return pipelines;
}

int PipelineLayout::added_crossings(size_t stage, size_t target) const {
    size_t before = stage > 0 ? sites_.at(stage - 1) : 0, after = stage + 1 < sites_.size() ? sites_[stage + 1] : 0;
    auto crossings_at = [&](size_t site) { return links_between(before, site) + links_between(site, after); };
    return crossings_at(target) - crossings_at(sites_.at(stage));
}

}  // namespace omx
