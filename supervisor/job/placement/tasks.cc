#include "supervisor/job/placement/tasks.h"

#include "policy/cluster/program_history.h"

namespace omx {
namespace {

// Two children may be a compiler and its assembler.
constexpr uint32_t kParallelChildren = 3;
// What it costs a guest to start a child, in round trips.
constexpr float kCallsPerChild = 150;
constexpr std::string_view kForkPrefix = "a fork of ";

void add_run(ProgramRun& sum, const ProgramRun& part) {
    sum.cpu_s += part.cpu_s, sum.calls += part.calls, sum.bytes += part.bytes;
    sum.memory_bytes = std::max(sum.memory_bytes, part.memory_bytes);
}

}  // namespace

const TaskRecord* Tasks::find(HomePid pid) const {
    auto found = records_.find(pid);
    return found == records_.end() ? nullptr : &found->second;
}

float Tasks::load_of(HomePid pid) const {
    const auto* task = find(pid);
    return task ? task->demand.value_or(task->has_forked ? 0 : 1) : 0;
}

HomePid Tasks::queued_as(HomePid pid) const {
    const auto* task = find(pid);
    return !task ? HomePid() : task->is_queued ? pid : task->enclosing;
}

bool Tasks::is_short(HomePid pid) const {
    const auto* task = find(pid);
    return task && task->is_short;
}

void Tasks::set_forecast(HomePid pid, std::optional<float> cpu_s) {
    constexpr float kShortS = 2;
    if (auto found = records_.find(pid); found != records_.end()) found->second.is_short = cpu_s && *cpu_s < kShortS;
}

bool Tasks::set_queued(HomePid pid, bool is_queued) {
    auto found = records_.find(pid);
    return found != records_.end() && std::exchange(found->second.is_queued, is_queued);
}

void Tasks::on_fork(HomePid parent, HomePid child, double now) {
    auto& maker = records_[parent];
    maker.has_forked = true;
    maker.is_parallel |= ++maker.children >= kParallelChildren;
    auto key = maker.key.starts_with(kForkPrefix) ? maker.key : std::string(kForkPrefix) + maker.key;
    maker.row_length++;
    records_[child] = {.key = std::move(key),
                       .parent = parent,
                       .enclosing = queued_as(parent),
                       .is_short = maker.is_short,
                       .place_in_row = maker.row_length,
                       .began = now};
}

std::optional<TaskEnded> Tasks::on_exec(HomePid pid, std::string key, float cpu_s, double now) {
    auto& task = records_[pid];
    cpu_s += task.descendants.cpu_s;
    TaskEnded ended{.key = std::exchange(task.key, std::move(key)), .parent = task.parent, .run = {cpu_s}};
    // Most forks execute a program at once, and must not be placed. The exec has erased the figures of a longer task.
    bool tells = std::exchange(task.is_fork, false) && task.parent.value && cpu_s < ProgramHistory::kMinCpuS;
    task.has_forked = task.is_parallel = false;
    task.began = now;
    task.demand.reset();
    task.cpu_before_s = cpu_s;
    if (task.longest_child_s) task.longest_child_s = 0;
    return tells ? std::optional(std::move(ended)) : std::nullopt;
}

std::optional<TaskEnded> Tasks::on_exit(HomePid pid, const ProgramRun& whole, bool is_on_node) {
    auto entry = records_.extract(pid);
    if (!entry) return std::nullopt;
    auto& task = entry.mapped();
    auto process = whole;
    add_run(process, task.descendants);
    auto run = process;
    run.cpu_s = std::max(0.0F, run.cpu_s - task.cpu_before_s);
    // It counts as too short to leave if it would take all its children to one node, or if one child can go in its
    // place, as a compiler's main pass does. Each further process on a node costs more than such a rest gains.
    const float child_s = task.longest_child_s.value_or(0);
    const bool is_wrapper = child_s >= ProgramHistory::kMinCpuS && run.cpu_s - child_s < 2 * ProgramHistory::kMinCpuS;
    if (task.is_parallel || is_wrapper) {
        run.cpu_s = 0;
        run.memory_bytes = whole.memory_bytes;
    }
    return TaskEnded{std::move(task.key), task.parent, run, process, task.is_queued ? pid : HomePid(), is_on_node};
}

void Tasks::on_child_ended(const TaskEnded& ended) {
    auto parent = records_.find(ended.parent);
    if (parent == records_.end()) return;
    auto& task = parent->second;
    task.row_length = 0;
    if (!ended.process) return;
    task.children -= task.children > 0 ? 1 : 0;
    task.longest_child_s = std::max(task.longest_child_s.value_or(0), ended.process->cpu_s);
    add_run(task.descendants, *ended.process);
    task.descendants.calls += kCallsPerChild;
}

// The first figures of a task may still be those of the process's former program.
void Tasks::on_measured(HomePid pid, float demand, double now) {
    constexpr double kSettledS = 0.3;
    auto found = records_.find(pid);
    if (found != records_.end() && now - found->second.began >= kSettledS) found->second.demand = demand;
}

}  // namespace omx
