#include "policy/cluster/program_history.h"

#include <algorithm>

#include "protocol/base/words.h"

namespace omx {
namespace {

constexpr std::string_view kForecastHeader = "omxsup programs 1";

bool take_measure(std::string_view& line, float& value) {
    value = parse_number<float>(take_until(line, ' ')).value_or(-1);
    return value >= 0 && value <= codec::kMaxMeasure;
}

}  // namespace

ProgramHistory::Program& ProgramHistory::touch(const std::string& key) {
    if (programs_.size() >= kMaxPrograms && !programs_.contains(key))
        programs_.erase(std::ranges::min_element(programs_, {}, [](auto& each) { return each.second.used; }));
    auto& program = programs_[key];
    program.used = ++uses_;
    return program;
}

void ProgramHistory::record(const std::string& key, ProgramRun run, bool was_on_node) {
    auto& program = touch(key);
    if (was_on_node && run.cpu_s >= kMinCpuS) program.on_node = run;
    if (const auto& measured = program.on_node; measured && !was_on_node) {
        const float scale = run.cpu_s / measured->cpu_s;
        run.calls = std::min(run.calls, scale * measured->calls);
        run.bytes = std::min(run.bytes, scale * measured->bytes);
    }
    if (std::exchange(program.is_guess, false) || program.runs.size() == kRunsKept)
        program.runs.erase(program.runs.begin());
    program.runs.push_back(run);
}

void ProgramHistory::forget_memory(const std::string& key) {
    if (auto program = programs_.find(key); program != programs_.end())
        for (auto& run : program->second.runs) run.memory_bytes = 0;
}

void ProgramHistory::forget_all_with(const std::string& prefix) {
    auto program = programs_.lower_bound(prefix);
    while (program != programs_.end() && program->first.starts_with(prefix)) program = programs_.erase(program);
}

void ProgramHistory::guess(const std::string& key, const ProgramRun& run) {
    if (programs_.contains(key)) return;
    auto& program = touch(key);
    program.runs = {run};
    program.is_guess = true;
}

// The mean without the longest run, so that one long run of a short program moves nothing. Memory is the largest.
std::optional<ProgramRun> ProgramHistory::forecast(const std::string& key) const {
    auto program = programs_.find(key);
    if (program == programs_.end()) return std::nullopt;
    auto runs = program->second.runs;
    ProgramRun mean{.memory_bytes = std::ranges::max(runs, {}, &ProgramRun::memory_bytes).memory_bytes};
    if (runs.size() > 1) runs.erase(std::ranges::max_element(runs, {}, &ProgramRun::cpu_s));
    for (const auto& run : runs)
        for (auto field : {&ProgramRun::cpu_s, &ProgramRun::calls, &ProgramRun::bytes})
            mean.*field += run.*field / static_cast<float>(runs.size());
    return mean;
}

float ProgramHistory::usual_bytes(const std::string& key) const {
    auto program = programs_.find(key);
    if (program == programs_.end()) return 0;
    float bytes = 0, count = 0;
    for (const auto& run : program->second.runs) bytes += run.memory_bytes, count += run.memory_bytes > 0 ? 1 : 0;
    return bytes / std::max(1.0F, count);
}

bool ProgramHistory::is_mostly_long(const std::string& key) const {
    auto program = programs_.find(key);
    if (program == programs_.end()) return false;
    const auto& runs = program->second.runs;
    return 2 * std::ranges::count_if(runs, [](auto& run) { return run.cpu_s >= kMinCpuS; }) > std::ssize(runs);
}

std::map<std::string, ProgramRun> ProgramHistory::forecasts() const {
    std::map<std::string, ProgramRun> all;
    for (const auto& [key, program] : programs_)
        if (!program.is_guess) all[key] = forecast(key).value_or(ProgramRun());
    return all;
}

std::string format_forecasts(const std::map<std::string, ProgramRun>& forecasts) {
    auto text = fmt::format("{}\n", kForecastHeader);
    for (const auto& [key, run] : forecasts)
        text += fmt::format("{:.3f} {:.0f} {:.0f} {:.0f} {}\n", run.cpu_s, run.calls, run.bytes, run.memory_bytes,
                            printable(key));
    return text;
}

std::map<std::string, ProgramRun> parse_forecasts(std::string_view text) {
    std::map<std::string, ProgramRun> all;
    if (text.size() > kMaxForecastFileBytes || take_text_line(text) != kForecastHeader) return all;
    while (!text.empty() && all.size() < ProgramHistory::kMaxPrograms) {
        auto line = take_text_line(text);
        ProgramRun run;
        bool is_sound = std::ranges::all_of(std::array{&run.cpu_s, &run.calls, &run.bytes, &run.memory_bytes},
                                            [&](float* value) { return take_measure(line, *value); });
        if (is_sound && !line.empty()) all[printable(line)] = run;
    }
    return all;
}

}  // namespace omx
