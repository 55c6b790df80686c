#include "supervisor/job/placement/forecasts.h"

#include <fcntl.h>

#include "loader/os/local_files.h"
#include "protocol/base/descriptor_io.h"
#include "supervisor/base/os/cache_directory.h"

namespace omx {
namespace {

std::string sibling_key(HomePid parent, const std::string& key) { return fmt::format("{} {}", parent.value, key); }

std::map<std::string, ProgramRun> read_forecasts(const std::string& path) {
    MountView mounts;
    auto file = open_local_file(path, O_RDONLY, mounts);
    return parse_forecasts(file ? read_to_end(file.get(), kMaxForecastFileBytes + 1).value_or("") : "");
}

bool is_much_alike(float one, float other) { return one <= 1.5F * other + 1e-3F && other <= 1.5F * one + 1e-3F; }

}  // namespace

std::string forecast_file() {
    auto directory = cache_directory();
    return directory.empty() ? "" : directory + "/programs";
}

ProgramHistory& Forecasts::programs() {
    if (programs_) return *programs_;
    auto& programs = programs_.emplace();
    stored_ = read_forecasts(path_);
    // Twice, since a forecast leaves out the longest run.
    for (const auto& [key, run] : stored_) programs.record(key, run), programs.record(key, run), inherited_.insert(key);
    return programs;
}

void Forecasts::record(const TaskEnded& ended) {
    siblings_.record(sibling_key(ended.parent, ended.key), ended.run, ended.was_on_node);
    // The largest run counts, which would otherwise pass from job to job for ever.
    auto& all = programs();
    if (ended.run.cpu_s >= ProgramHistory::kMinCpuS && inherited_.erase(ended.key)) all.forget_memory(ended.key);
    all.record(ended.key, ended.run, ended.was_on_node);
    guessed_.erase(ended.key);
}

void Forecasts::guess(const TaskRecord& task, const ProgramRun& run) {
    siblings_.guess(sibling_key(task.parent, task.key), run);
    programs().guess(task.key, run);
    if (guessed_.size() < ProgramHistory::kMaxPrograms) guessed_.insert(task.key);
}

void Forecasts::forget_children_of(HomePid parent) { siblings_.forget_all_with(sibling_key(parent, "")); }

std::optional<ProgramRun> Forecasts::of(const TaskRecord& task) {
    auto key = sibling_key(task.parent, task.key);
    auto run = siblings_.forecast(key);
    const auto& history = run ? siblings_ : programs();
    if (!run) run = history.forecast(key = task.key);
    // A shell's forks are of two kinds, and their mean fits neither.
    if (run && task.is_fork && !history.is_mostly_long(key)) run->cpu_s = 0;
    return run;
}

void Forecasts::save() {
    if (!programs_ || path_.empty()) return;
    std::map<std::string, ProgramRun> changed;
    for (const auto& [key, run] : programs_->forecasts()) {
        auto old = stored_.find(key);
        bool is_same = old == stored_.end() ? run.cpu_s < ProgramHistory::kMinCpuS
                                            : is_much_alike(run.cpu_s, old->second.cpu_s) &&
                                                  is_much_alike(run.calls, old->second.calls) &&
                                                  is_much_alike(run.memory_bytes, old->second.memory_bytes);
        if (!is_same) stored_[key] = changed[key] = run;
    }
    if (changed.empty()) return;
    // Other jobs may have written the file meanwhile.
    auto all = changed;
    for (auto& entry : read_forecasts(path_))
        if (all.size() < ProgramHistory::kMaxPrograms) all.insert(std::move(entry));
    std::erase_if(all, [](auto& each) { return each.second.cpu_s < ProgramHistory::kMinCpuS; });
    std::ignore = replace_cached_file(path_, format_forecasts(all));
}

}  // namespace omx
