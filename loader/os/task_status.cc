#include "loader/os/task_status.h"
#include "loader/os/text_scan.h"
#include "protocol/base/descriptor_io.h"
#include <algorithm>
#include <filesystem>
#include <unistd.h>

namespace omx {

TaskStatus::TaskStatus(HomeTid tid) : text_(read_text_file(fmt::format("/proc/{}/status", tid.value)).value_or("")) {}

std::vector<pid_t> TaskStatus::ids() const {
    std::vector<pid_t> all;
    TextScan line(field("NSpid"));
    for (pid_t id = 0; (all.empty() || line.skip('\t')) && line.decimal(id);) all.push_back(id);
    return all;
}

// It is the first field, and may begin with a blank. The kernel escapes a newline in it.
std::string_view TaskStatus::name() const {
    TextScan line(std::string_view(text_).substr(0, text_.find('\n')));
    return line.skip("Name:\t") ? line.rest() : "";
}

char TaskStatus::state() const {
    auto text = field("State");
    return text.empty() ? 0 : text.front();
}

bool TaskStatus::has_filter_of_its_own() const {
    static const TaskStatus ours{HomePid(getpid())};
    auto filters = [](const TaskStatus& s) { return std::pair(s.number("Seccomp").value_or(0), s.number("Seccomp_filters")); };
    return filters(*this).first != 0 && filters(*this) != filters(ours);
}

bool TaskStatus::has_ended() const { return state() == 0 || state() == 'Z' || state() == 'X'; }

std::vector<HomePid> ancestors_of(HomePid pid) {
    std::vector<HomePid> line;
    for (pid = parent_of(pid); pid.value && !std::ranges::count(line, pid); pid = parent_of(pid)) line.push_back(pid);
    return line;
}

std::vector<HomePid> all_processes() {
    std::vector<HomePid> all;
    std::error_code gone;
    for (auto& entry : std::filesystem::directory_iterator("/proc", gone))
        if (auto pid = atoi(entry.path().filename().c_str()); pid > 0) all.emplace_back(pid);
    return all;
}

std::vector<HomeTid> tasks_of(HomePid pid) {
    std::vector<HomeTid> tids;
    std::error_code gone;
    for (auto& entry : std::filesystem::directory_iterator(fmt::format("/proc/{}/task", pid.value), gone))
        tids.emplace_back(atoi(entry.path().filename().c_str()));
    return tids;
}

bool has_kernels_threads(HomePid pid) {
    return std::ranges::any_of(tasks_of(pid), [](HomeTid tid) {
        TaskStatus status(tid);
        return status.name().starts_with("iou-sqp-") || status.name().starts_with("iou-wrk-");
    });
}

}  // namespace omx
