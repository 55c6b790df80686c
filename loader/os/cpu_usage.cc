#include "loader/os/cpu_usage.h"

#include <fmt/core.h>

#include <sstream>

#include "loader/os/task_status.h"
#include "protocol/base/descriptor_io.h"
#include "protocol/base/words.h"

namespace omx {

std::string read_proc_file(const std::string& path) { return read_text_file(path).value_or(""); }

std::vector<std::string> records_of(HomePid pid, std::string_view file, char separator) {
    return split(read_proc_file(fmt::format("/proc/{}/{}", pid.value, file)), separator);
}

std::string variable_of(HomePid pid, std::string_view name) {
    const auto label = fmt::format("{}=", name);
    for (const auto& entry : records_of(pid, "environ"))
        if (entry.starts_with(label)) return entry.substr(label.size());
    return {};
}

std::optional<ThreadTimes> thread_times(HomePid pid, HomeTid tid) {
    std::istringstream text(read_proc_file(fmt::format("/proc/{}/task/{}/schedstat", pid.value, tid.value)));
    uint64_t running_ns = 0, waiting_ns = 0, turns = 0;
    if (!(text >> running_ns >> waiting_ns >> turns) || turns == 0) return std::nullopt;
    return ThreadTimes{static_cast<double>(running_ns) / 1e9, static_cast<double>(waiting_ns) / 1e9};
}

std::string thread_stat_text(HomePid pid, HomeTid tid) {
    return read_proc_file(fmt::format("/proc/{}/task/{}/stat", pid.value, tid.value));
}

bool is_runnable(std::string_view stat) {
    auto name_end = stat.rfind(')');
    return name_end != std::string_view::npos && stat.substr(name_end).starts_with(") R");
}

std::vector<HomePid> children_of(HomePid pid) {
    std::vector<HomePid> children;
    for (auto tid : tasks_of(pid)) {
        std::istringstream list(read_proc_file(fmt::format("/proc/{}/task/{}/children", pid.value, tid.value)));
        for (pid_t child = 0; list >> child;) children.emplace_back(child);
    }
    return children;
}

}  // namespace omx
